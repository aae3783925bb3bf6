// One receive queue of a port. Whoever polls it and finds it free reads it for all roles: it keeps
// its own frames, puts the others into their inboxes, and gives ARP, ICMP and IGMP to the net
// stack. The claim on the queue guards everything in this class.
#pragma once

#include <atomic>
#include <span>

#include "dataplane/dpdk/device_monitor.h"
#include "dataplane/dpdk/ethernet_device.h"
#include "dataplane/dpdk/role_inbox.h"
#include "dataplane/dpdk/shared_net_stack.h"

namespace annulus::dataplane {

enum class PortCounter : std::uint8_t {
  kRxHandedOver,     // Frames that one role read from the device for another.
  kRxDropInboxFull,  // Frames for a role that is not polled often enough.
  kRxPackets,
  kRxBytes,  // They include the Ethernet headers.
  kCount,
};

class PacketDistributor {
 public:
  /// The role that is polling. Its transport counts the frames that are for no role.
  struct Poller {
    RoleInbox& inbox;
    PacketSink& sink;
    Counters<TransportCounter>& counters;
  };

  PacketDistributor(EthernetDevice& device, std::uint16_t queue, const DeviceMonitor& monitor,
                    rte_mempool* rx_pool, SharedNetStack& stack, const RoleInboxes& inboxes,
                    const MacAddress& mac);

  /// Fills `frames` with the poller's frames from the device, in order, and returns how many.
  /// With no room at all in `frames`, it still reads the queue, and puts everything into inboxes.
  std::uint32_t receive(Nanos now, const Poller& poller, std::span<RxFrame> frames);

  /// The stages whose own queue this is call this whenever they poll it.
  void note_poll(Nanos now) {
    // A store in every turn would take the cache line from the other pollers each time.
    constexpr Nanos kPrecision = 20 * kMicrosecond;
    if (now - polled_at() >= kPrecision) polled_at_.store(now, std::memory_order_relaxed);
  }
  /// Any thread: about when that was, and how many frames the queue has given.
  Nanos polled_at() const { return polled_at_.load(std::memory_order_relaxed); }
  std::uint64_t frames_read() const { return device_.frames_received(queue_); }
  std::uint64_t frames_handed_over() const { return counters_[PortCounter::kRxHandedOver].get(); }

  /// Admits a group's frames to the port. Returns false if the port has kGroupsMax groups already.
  /// Waits for the receive queue, so it is for start-up.
  bool admit(const Endpoint& group);

  void register_counters(Registry& registry, const std::string& node) const;

 private:
  void run_timers(Nanos now, const Poller& poller);
  void count_burst(std::span<rte_mbuf* const> received);
  bool distribute(Nanos now, const Poller& poller, rte_mbuf* mbuf, RxFrame* own);
  bool deliver(const Poller& poller, const Packet& packet, Slice&& body, RxFrame* own);
  void count_fault(const Poller& poller, PacketFault fault);
  rte_mbuf* in_one_piece(const Poller& poller, rte_mbuf* mbuf);
  DeviceVerified verified(const rte_mbuf& mbuf) const;

  // Every poller reads these, and nobody writes them.
  EthernetDevice& device_;
  const std::uint16_t queue_;
  const DeviceMonitor& monitor_;
  rte_mempool* const rx_pool_;
  SharedNetStack& stack_;
  const RoleInboxes& inboxes_;
  PacketFilter filter_;  // Only admit() writes it.

  // The holder of the claim writes these.
  alignas(64) Counters<PacketFault> faults_;
  Counters<PortCounter> counters_;
  /// Each poll that finds frames records how many were read since the queue was last empty.
  Histogram backlogs_;
  std::uint64_t backlog_ = 0;
  Nanos timers_at_ = INT64_MIN;
  EthernetDevice::Drops drops_counted_;
  std::uint64_t recoveries_announced_ = 0;

  alignas(64) std::atomic<Nanos> polled_at_{0};  // It publishes no data.
};

}  // namespace annulus::dataplane
