#include "dataplane/dpdk/dpdk_transport.h"

#include <cstring>

#include "dataplane/counter_names.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/receiver_stage.h"

namespace annulus::dataplane {
namespace {

std::uint32_t body_bytes(const TxFrame& frame) {
  return static_cast<std::uint32_t>(frame.head.size()) + frame.payload.size();
}

void copy_body(const TxFrame& frame, std::byte* to) {
  if (!frame.head.empty()) std::memcpy(to, frame.head.data(), frame.head.size());
  if (frame.payload.size() > 0) {
    std::memcpy(to + frame.head.size(), frame.payload.data(), frame.payload.size());
  }
}

}  // namespace

Result<std::vector<std::unique_ptr<Transport>>> open_dpdk_transports(
    const DpdkConfig& config, std::span<const Endpoint> endpoints,
    std::shared_ptr<Stage>* receiver) {
  auto port = DpdkPort::open(config, endpoints);
  if (!port) return port.error();
  if (config.has_receiver_stage) *receiver = std::make_shared<ReceiverStage>(port.value());
  std::vector<std::unique_ptr<Transport>> transports;
  for (std::uint32_t role = 0; role < endpoints.size(); ++role) {
    transports.push_back(std::make_unique<DpdkTransport>(port.value(), role));
  }
  return transports;
}

DpdkTransport::DpdkTransport(std::shared_ptr<DpdkPort> port, std::uint32_t role)
    : port_(std::move(port)),
      role_(role),
      roles_(static_cast<std::uint32_t>(port_->inboxes().size())),
      inbox_(*port_->inboxes()[role]),
      queue_(port_->device(), static_cast<std::uint16_t>(role % port_->device().tx_queues()),
             kBacklogFrames),
      routes_(port_->stack(), *this) {}

DpdkTransport::~DpdkTransport() {
  drain();
  inbox_.close();
}

std::uint32_t DpdkTransport::receive(Nanos now, std::span<RxFrame> frames) {
  register_dpdk_thread();
  std::uint32_t count = 0;
  std::uint32_t source = first_source_;
  for (std::uint32_t i = 0; i < roles_; ++i) {
    const auto room = frames.subspan(count);
    count += source == role_ ? receive_from_device(now, room)
                             : RoleInbox::take(inbox_.from_role(source), room);
    if (++source == roles_) source = 0;
  }
  if (++first_source_ == roles_) first_source_ = 0;
  drain();
  if (count == 0) return 0;
  std::uint64_t bytes = 0;
  for (const RxFrame& frame : frames.first(count)) bytes += frame.head.size();
  counters_[TransportCounter::kRxFrames].add(count);
  counters_[TransportCounter::kRxBytes].add(bytes);
  return count;
}

/// A queue is also read by others while its own reader does not poll, because it may hold their
/// frames, and the first one drives the net stack.
std::uint32_t DpdkTransport::receive_from_device(Nanos now, std::span<RxFrame> frames) {
  constexpr Nanos kNeglectedAfter = 200 * kMicrosecond;
  if (frames.empty()) return 0;
  const PacketDistributor::Poller poller{inbox_, *this, counters_};
  PacketDistributor* const own = port_->distributor_of(role_);
  if (now >= check_others_at_) {
    check_others_at_ = now + kNeglectedAfter;
    for (std::uint16_t queue = 0; queue < port_->device().rx_queues(); ++queue) {
      PacketDistributor& other = port_->distributor(queue);
      if (&other == own || now - other.polled_at() <= kNeglectedAfter) continue;
      other.receive(now, poller, {});
      check_others_at_ = now;  // Its reader may have ended, so it is read in every turn.
    }
  }
  if (own == nullptr) return RoleInbox::take(inbox_.from_device(), frames);
  own->note_poll(now);
  return own->receive(now, poller, frames);
}

void DpdkTransport::transmit(Nanos now, std::span<TxFrame> frames) {
  register_dpdk_thread();
  std::uint32_t routed = 0;
  ReferenceDropper payloads;
  for (TxFrame& frame : frames) {
    route(now, frame);
    payloads.drop(frame.payload);
    if (++routed % kBurstFrames == 0) drain();
  }
  drain();
}

Nanos DpdkTransport::flush(Nanos now) {
  // A full transmit queue of the smallest size, 64 frames, lasts 77 us at 10 Gbit/s.
  constexpr Nanos kRetryAfter = 20 * kMicrosecond;
  drain();
  return queue_.empty() ? kNever : now + kRetryAfter;
}

void DpdkTransport::route(Nanos now, TxFrame& frame) {
  if (frame.head.size() + frame.payload.size() > frame_bytes_max()) {
    return counters_[TransportCounter::kTxDropTooLong].add();
  }
  if (frame.to.multicast()) {
    send_to_siblings(frame);
    return send_to_device(frame, multicast_mac(frame.to.address));
  }
  if (frame.to.address == inbox_.endpoint().address) {
    if (!send_to_siblings(frame)) counters_[TransportCounter::kTxDropNoRoute].add();
    return;
  }
  const MacAddress* to = frame.to.address == 0 ? nullptr : routes_.resolve(now, frame.to.address);
  if (to == nullptr) return counters_[TransportCounter::kTxDropNoRoute].add();
  send_to_device(frame, *to);
}

/// Returns whether any other role of the port is a receiver. All receivers share one copy; a
/// reference to the payload would let a stalled role pin its sender's memory.
bool DpdkTransport::send_to_siblings(const TxFrame& frame) {
  bool addressed = false;
  Slice copy;
  for (const auto& sibling : port_->inboxes()) {
    if (sibling.get() == &inbox_ || !sibling->accepts(frame.to)) continue;
    addressed = true;
    RoleInbox::Ring& ring = sibling->from_role(role_);
    if (ring.full()) {
      counters_[TransportCounter::kTxDropFull].add();
      continue;
    }
    if (!copy) {
      copy = port_->sibling_pool(role_).allocate();
      if (!copy) {
        counters_[TransportCounter::kTxDropNoBuffer].add();
        break;
      }
      copy_body(frame, copy.mutable_data());
      copy.truncate(body_bytes(frame));
    }
    if (frame.to.multicast()) {  // It is counted once, when the device takes it.
      ring.push({.from = inbox_.endpoint(), .head = copy});
      continue;
    }
    ring.push({.from = inbox_.endpoint(), .head = std::move(copy)});
    counters_[TransportCounter::kTxFrames].add();
    counters_[TransportCounter::kTxBytes].add(body_bytes(frame));
    break;
  }
  return addressed;
}

void DpdkTransport::send_to_device(const TxFrame& frame, const MacAddress& to) {
  rte_mbuf* mbuf = port_->tx_pool().allocate();
  if (mbuf == nullptr) return counters_[TransportCounter::kTxDropNoBuffer].add();
  const std::uint32_t bytes = body_bytes(frame);
  auto* data = rte_pktmbuf_mtod(mbuf, std::byte*);
  auto& headers = *reinterpret_cast<UdpHeaders*>(data);
  build_udp(headers, port_->mac(), to, inbox_.endpoint(), frame.to, bytes);
  copy_body(frame, data + sizeof(UdpHeaders));
  complete_checksums(mbuf, headers);
  mbuf->pkt_len = sizeof(UdpHeaders) + bytes;
  mbuf->data_len = static_cast<std::uint16_t>(mbuf->pkt_len);
  enqueue(mbuf, {.frames = 1, .bytes = bytes});
}

void DpdkTransport::complete_checksums(rte_mbuf* mbuf, UdpHeaders& headers) const {
  if (port_->device().tx_completes_checksums()) {
    if (!port_->device().driver_prepares_checksums())
      headers.udp.checksum = udp_pseudo_sum(headers);
    mbuf->ol_flags |= RTE_MBUF_F_TX_IPV4 | RTE_MBUF_F_TX_IP_CKSUM | RTE_MBUF_F_TX_UDP_CKSUM;
    mbuf->l2_len = sizeof(EthernetHeader);
    mbuf->l3_len = sizeof(Ipv4Header);
    return;
  }
  // The UDP checksum stays zero, which means "none" (RFC 768). The layers above hash every frame,
  // so summing the payload here and at the receiver would read it twice more for nothing.
  headers.ip.checksum = ipv4_checksum(headers.ip);
}

void DpdkTransport::send_packet(std::span<const std::byte> packet) {
  rte_mbuf* mbuf = port_->tx_pool().copy(packet);
  if (mbuf == nullptr) return counters_[TransportCounter::kTxDropNoBuffer].add();
  enqueue(mbuf, {});  // The net stack counts its own packets.
}

void DpdkTransport::enqueue(rte_mbuf* mbuf, TransmitQueue::Amount amount) {
  if (const std::uint16_t vlan = port_->device().vlan(); vlan != 0) {
    add_vlan_tag(rte_pktmbuf_mtod(mbuf, std::byte*), vlan);
    rte_pktmbuf_prepend(mbuf, sizeof(VlanTag));
    mbuf->l2_len = sizeof(EthernetHeader) + sizeof(VlanTag);
  }
  if (queue_.full()) drain();
  if (!queue_.push(mbuf, amount)) counters_[TransportCounter::kTxDropFull].add();
}

void DpdkTransport::drain() {
  if (queue_.empty()) return;
  const TransmitQueue::Amount sent = queue_.drain();
  counters_[TransportCounter::kTxFrames].add(sent.frames);
  counters_[TransportCounter::kTxBytes].add(sent.bytes);
  sent_[TransmitCounter::kPackets].add(sent.frames);
  sent_[TransmitCounter::kBytes].add(sent.bytes + sent.frames * sizeof(UdpHeaders));
  if (queue_.empty()) return;
  backlogs_.record(queue_.size());
  // Without a link the queue would stay full, and the role would stop sending to its siblings too.
  if (!port_->monitor().link_up()) counters_[TransportCounter::kTxDropFull].add(queue_.discard());
}

void DpdkTransport::register_counters(Registry& registry, const std::string& node) const {
  registry.add(node, "transport", counters_);
  registry.add(node, "transmit_queue", sent_);
  registry.add(node, "tx_waiting_frames", backlogs_);
  if (role_ == 0) port_->register_counters(registry, node);
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::TransmitCounter, "packets", "bytes");
