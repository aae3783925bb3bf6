#include "dataplane/dpdk/packet_distributor.h"

#include <rte_prefetch.h>
#include <sched.h>

#include <cstring>

#include "dataplane/counter_names.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/mbuf_pool.h"

namespace annulus::dataplane {

PacketDistributor::PacketDistributor(EthernetDevice& device, std::uint16_t queue,
                                     const DeviceMonitor& monitor, rte_mempool* rx_pool,
                                     SharedNetStack& stack, const RoleInboxes& inboxes,
                                     const MacAddress& mac)
    : device_(device),
      queue_(queue),
      monitor_(monitor),
      rx_pool_(rx_pool),
      stack_(stack),
      inboxes_(inboxes),
      filter_{.mac = mac, .own = {inboxes.front()->endpoint().address, 0}, .vlan = device.vlan()} {}

std::uint32_t PacketDistributor::receive(Nanos now, const Poller& poller,
                                         std::span<RxFrame> frames) {
  const BurstGuard claim = device_.claim_receive_queue(queue_);
  // With the claim held, the inbox gets no frames of this queue, so those in it are the older ones.
  std::uint32_t count = RoleInbox::take(poller.inbox.from_device(), frames);
  if (!claim) return count;
  if (queue_ == 0 && now >= timers_at_) run_timers(now, poller);
  // Always a whole burst: the vector paths of many drivers return nothing for a smaller request.
  std::array<rte_mbuf*, kBurstFrames> burst;
  // Frames for other roles leave `frames` empty, and the poller must get back to its own work.
  constexpr std::uint32_t kBurstsMax = 8;
  bool is_empty = false;
  for (std::uint32_t bursts = 0;
       !is_empty && bursts < kBurstsMax && (frames.empty() || count < frames.size()); ++bursts) {
    const auto received = std::span{burst}.first(device_.receive(claim, burst, queue_));
    if (!received.empty()) count_burst(received);
    for (rte_mbuf* mbuf : received) {
      if (distribute(now, poller, mbuf, count < frames.size() ? &frames[count] : nullptr)) ++count;
    }
    is_empty = received.size() < burst.size();
  }
  if (backlog_ == 0)
    return count;  // An idle poll stores nothing that the next poller has to fetch.
  backlogs_.record(backlog_);
  if (is_empty) backlog_ = 0;
  return count;
}

/// It also prefetches the frames, which are parsed next, and their Buffers.
void PacketDistributor::count_burst(std::span<rte_mbuf* const> received) {
  std::uint64_t bytes = 0;
  for (rte_mbuf* mbuf : received) {
    rte_prefetch0(rte_pktmbuf_mtod(mbuf, void*));
    rte_prefetch0(rte_mbuf_to_priv(mbuf));
    bytes += rte_pktmbuf_pkt_len(mbuf);
  }
  counters_[PortCounter::kRxPackets].add(received.size());
  counters_[PortCounter::kRxBytes].add(bytes);
  backlog_ += received.size();
}

void PacketDistributor::run_timers(Nanos now, const Poller& poller) {
  constexpr Nanos kTimersEvery = 10 * kMillisecond;
  timers_at_ = now + kTimersEvery;
  const std::uint64_t recoveries = monitor_.counters()[DeviceCounter::kLinkRecoveries].get();
  if (std::exchange(recoveries_announced_, recoveries) != recoveries) stack_.announce_again();
  stack_.tick(now, poller.sink);
  device_.send_control_frames();
  const EthernetDevice::Drops drops = monitor_.drops();
  poller.counters[TransportCounter::kRxDropNoBuffer].add(drops.no_buffer -
                                                         drops_counted_.no_buffer);
  poller.counters[TransportCounter::kTxDropError].add(drops.tx_errors - drops_counted_.tx_errors);
  drops_counted_ = drops;
}

/// Takes the mbuf over. Returns whether it has filled `own`, which is null if the poller has no
/// room left.
bool PacketDistributor::distribute(Nanos now, const Poller& poller, rte_mbuf* mbuf, RxFrame* own) {
  if (mbuf->nb_segs > 1) mbuf = in_one_piece(poller, mbuf);
  if (mbuf == nullptr) return false;
  const std::byte* data = rte_pktmbuf_mtod(mbuf, const std::byte*);
  Packet packet;
  const PacketFault fault =
      parse_packet({data, rte_pktmbuf_data_len(mbuf)}, filter_, verified(*mbuf), packet);
  if (fault == PacketFault::kNone && packet.kind == PacketKind::kUdp) {
    return deliver(poller, packet,
                   adopt_mbuf(mbuf, static_cast<std::uint32_t>(packet.body.data() - data),
                              static_cast<std::uint32_t>(packet.body.size())),
                   own);
  }
  if (fault == PacketFault::kNone) {
    stack_.on_packet(now, packet, poller.sink);
  } else {
    count_fault(poller, fault);
  }
  rte_pktmbuf_free(mbuf);
  return false;
}

bool PacketDistributor::deliver(const Poller& poller, const Packet& packet, Slice&& body,
                                RxFrame* own) {
  const bool keeps = own != nullptr && poller.inbox.accepts(packet.to);
  const bool shared = packet.to.multicast();
  bool accepted = keeps;
  for (const auto& inbox : inboxes_) {
    if (accepted && !shared) break;
    const bool polling = inbox.get() == &poller.inbox;
    if ((polling && keeps) || !inbox->accepts(packet.to)) continue;
    accepted = true;
    RxFrame frame{.from = packet.from};
    if (shared) {
      frame.head = body;
    } else {
      std::swap(frame.head, body);
    }
    if (!inbox->from_device().push(std::move(frame))) {
      counters_[PortCounter::kRxDropInboxFull].add();
    } else if (!polling) {
      counters_[PortCounter::kRxHandedOver].add();
    }
  }
  if (!accepted) count_fault(poller, PacketFault::kForeignPort);
  if (!keeps) return false;
  own->from = packet.from;
  own->head = std::move(body);
  own->payload.reset();
  return true;
}

void PacketDistributor::count_fault(const Poller& poller, PacketFault fault) {
  faults_[fault].add();
  const TransportCounter kind =
      not_ours(fault) ? TransportCounter::kRxDropNotOurs : TransportCounter::kRxDropBadHeader;
  poller.counters[kind].add();
}

rte_mbuf* PacketDistributor::in_one_piece(const Poller& poller, rte_mbuf* mbuf) {
  rte_mbuf* whole = rte_pktmbuf_alloc(rx_pool_);
  const std::uint32_t bytes = rte_pktmbuf_pkt_len(mbuf);
  if (whole == nullptr || bytes > rte_pktmbuf_tailroom(whole)) {
    const TransportCounter kind =
        whole == nullptr ? TransportCounter::kRxDropNoBuffer : TransportCounter::kRxDropBadHeader;
    poller.counters[kind].add();
    rte_pktmbuf_free(whole);
    rte_pktmbuf_free(mbuf);
    return nullptr;
  }
  for (const rte_mbuf* part = mbuf; part != nullptr; part = part->next) {
    std::memcpy(rte_pktmbuf_append(whole, part->data_len), rte_pktmbuf_mtod(part, const void*),
                part->data_len);
  }
  whole->ol_flags |= mbuf->ol_flags & (RTE_MBUF_F_RX_IP_CKSUM_MASK | RTE_MBUF_F_RX_L4_CKSUM_MASK |
                                       RTE_MBUF_F_RX_VLAN_STRIPPED);
  whole->vlan_tci = mbuf->vlan_tci;
  rte_pktmbuf_free(mbuf);
  return whole;
}

DeviceVerified PacketDistributor::verified(const rte_mbuf& mbuf) const {
  const std::uint64_t ip = mbuf.ol_flags & RTE_MBUF_F_RX_IP_CKSUM_MASK;
  const std::uint64_t udp = mbuf.ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK;
  const bool lost_tag = (mbuf.ol_flags & RTE_MBUF_F_RX_VLAN_STRIPPED) != 0;
  // "None" says that the field is not filled in yet, but the data never left this machine. What is
  // found bad is summed again, which finds the fault and names it.
  return {
      .ip = device_.rx_verifies(RTE_ETH_RX_OFFLOAD_IPV4_CKSUM) && ip == RTE_MBUF_F_RX_IP_CKSUM_GOOD,
      .udp = device_.rx_verifies(RTE_ETH_RX_OFFLOAD_UDP_CKSUM) &&
             (udp == RTE_MBUF_F_RX_L4_CKSUM_GOOD || udp == RTE_MBUF_F_RX_L4_CKSUM_NONE),
      .removed_vlan = static_cast<std::uint16_t>(lost_tag ? mbuf.vlan_tci & VlanTag::kIdMask : 0)};
}

bool PacketDistributor::admit(const Endpoint& group) {
  for (;; sched_yield()) {
    const BurstGuard claim = device_.claim_receive_queue(queue_);
    if (!claim) continue;
    const auto admitted = std::span{filter_.groups}.first(filter_.group_count);
    if (std::find(admitted.begin(), admitted.end(), group) != admitted.end()) return true;
    if (admitted.size() == kGroupsMax || (queue_ == 0 && !stack_.join(group.address))) return false;
    filter_.groups[filter_.group_count++] = group;
    return true;
  }
}

void PacketDistributor::register_counters(Registry& registry, const std::string& node) const {
  registry.add(node, "packet", faults_);
  registry.add(node, "shared_port", counters_);
  registry.add(node, "rx_queue_frames", backlogs_);
  registry.add({node, "receive_queue", "frames", [this] { return frames_read(); }});
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::PortCounter, "rx_handed_over", "rx_drop_inbox_full", "rx_packets",
              "rx_bytes");
