#include "dataplane/dpdk/dpdk_sender.h"

#include <cstring>

#include "dataplane/counter_names.h"
#include "dataplane/dpdk/frame_memory.h"

namespace annulus::dataplane {

DpdkSender::DpdkSender(DpdkPort& port, const Endpoint& endpoint, std::uint32_t number,
                       Counters<TransportCounter>& counters)
    : counters_(counters),
      port_(port),
      endpoint_(endpoint),
      queue_(port_.device(), static_cast<std::uint16_t>(number % port_.device().tx_queues()),
             kBacklogFrames),
      routes_(port_.stack(), *this) {}

void DpdkSender::copy_body(const TxFrame& frame, std::byte* to) {
  if (!frame.head.empty()) std::memcpy(to, frame.head.data(), frame.head.size());
  if (frame.payload.size() > 0) {
    std::memcpy(to + frame.head.size(), frame.payload.data(), frame.payload.size());
  }
}

void DpdkSender::send(Nanos now, const TxFrame& frame) {
  if (body_bytes(frame) > port_.frame_bytes_max()) {
    return counters_[TransportCounter::kTxDropTooLong].add();
  }
  if (frame.to.multicast()) return send_to(multicast_mac(frame.to.address), frame);
  const MacAddress* to = frame.to.address == 0 ? nullptr : routes_.resolve(now, frame.to.address);
  if (to == nullptr) return counters_[TransportCounter::kTxDropNoRoute].add();
  send_to(*to, frame);
}

Nanos DpdkSender::flush(Nanos now) {
  // A full transmit queue of the smallest size, 64 frames, lasts 77 us at 10 Gbit/s.
  constexpr Nanos kRetryAfter = 20 * kMicrosecond;
  drain();
  return queue_.empty() ? kNever : now + kRetryAfter;
}

void DpdkSender::send_to(const MacAddress& to, const TxFrame& frame) {
  rte_mbuf* mbuf = port_.tx_pool().allocate();
  if (mbuf == nullptr) return counters_[TransportCounter::kTxDropNoBuffer].add();
  const std::uint32_t bytes = body_bytes(frame);
  // A full packet is a segment of a long frame, so another one follows.
  if (bytes == port_.frame_bytes_max()) port_.tx_pool().prefetch_next(sizeof(UdpHeaders) + bytes);
  auto* data = rte_pktmbuf_mtod(mbuf, std::byte*);
  auto& headers = *reinterpret_cast<UdpHeaders*>(data);
  build_udp(headers, port_.mac(), to, endpoint_, frame.to, bytes);
  copy_body(frame, data + sizeof(UdpHeaders));
  complete_checksums(mbuf, headers);
  mbuf->pkt_len = sizeof(UdpHeaders) + bytes;
  mbuf->data_len = static_cast<std::uint16_t>(mbuf->pkt_len);
  enqueue(mbuf, {.frames = 1, .bytes = bytes});
  if (queue_.size() % kBurstFrames == 0) drain();
}

void DpdkSender::complete_checksums(rte_mbuf* mbuf, UdpHeaders& headers) const {
  if (port_.device().tx_completes_checksums()) {
    if (!port_.device().driver_prepares_checksums()) headers.udp.checksum = udp_pseudo_sum(headers);
    mbuf->ol_flags |= RTE_MBUF_F_TX_IPV4 | RTE_MBUF_F_TX_IP_CKSUM | RTE_MBUF_F_TX_UDP_CKSUM;
    mbuf->l2_len = sizeof(EthernetHeader);
    mbuf->l3_len = sizeof(Ipv4Header);
    return;
  }
  // The UDP checksum stays zero, which means "none" (RFC 768). The layers above hash every frame,
  // so summing the payload here and at the receiver would read it twice more for nothing.
  headers.ip.checksum = ipv4_checksum(headers.ip);
}

void DpdkSender::send_packet(std::span<const std::byte> packet) {
  rte_mbuf* mbuf = port_.tx_pool().copy(packet);
  if (mbuf == nullptr) return counters_[TransportCounter::kTxDropNoBuffer].add();
  enqueue(mbuf, {});  // The net stack counts its own packets.
}

void DpdkSender::enqueue(rte_mbuf* mbuf, TransmitQueue::Amount amount) {
  if (queue_.full()) drain();
  if (!queue_.push(mbuf, amount)) counters_[TransportCounter::kTxDropFull].add();
}

void DpdkSender::drain() {
  if (queue_.empty()) return;
  const TransmitQueue::Amount sent = queue_.drain();
  counters_[TransportCounter::kTxFrames].add(sent.frames);
  counters_[TransportCounter::kTxBytes].add(sent.bytes);
  sent_[TransmitCounter::kPackets].add(sent.frames);
  sent_[TransmitCounter::kBytes].add(sent.bytes + sent.frames * sizeof(UdpHeaders));
  if (queue_.empty()) return;
  backlogs_.record(queue_.size());
  // Without a link the queue would stay full, and the role would stop sending to its siblings too.
  if (!port_.monitor().link_up()) counters_[TransportCounter::kTxDropFull].add(queue_.discard());
}

void DpdkSender::register_counters(Registry& registry, const std::string& node) const {
  registry.add(node, "transport", counters_);
  registry.add(node, "transmit_queue", sent_);
  registry.add(node, "tx_waiting_frames", backlogs_);
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::TransmitCounter, "packets", "bytes");
