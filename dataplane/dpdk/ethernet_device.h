// One DPDK port: found or created from its device string, configured, started, reset and stopped.
// receive() and transmit() never block and may be called by any thread. All other calls may take
// milliseconds and stay off polling cores. Includes DPDK headers; for dataplane/dpdk only.
#pragma once

#include <rte_ethdev.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/dpdk/bond.h"
#include "dataplane/dpdk/burst_guard.h"
#include "dataplane/dpdk/bypass/hub_bypass.h"
#include "dataplane/dpdk/hang_detector.h"
#include "dataplane/dpdk/packet.h"
#include "dataplane/result.h"

namespace annulus::dataplane {

struct DeviceConfig {
  std::string device;
  std::uint32_t mtu = 1500;
  std::uint32_t rx_queue_frames = 1024;
  std::uint32_t tx_queue_frames = 1024;
  std::uint32_t tx_queues_wanted = 1;
  std::uint32_t link_wait_ms = 0;
  /// If the device can, it has so many receive queues, and steers `udp_ports` to them in turn.
  std::uint32_t rx_queues_wanted = 1;
  std::vector<std::uint16_t> udp_ports = {};
  std::uint16_t vlan = 0;  // The device lets its frames in. The caller adds and checks the tags.
  bool expects_rx_queues = true;  // It warns if it gets fewer than it wants.
  bool wants_doorbell = false;    // Only the port of a hub can have one.
};

class EthernetDevice {
 public:
  /// Bytes in front of and behind what the MTU counts: Ethernet header, two of VLAN tags and FCS,
  /// and the header that virtio puts before a frame. Drivers refuse smaller buffers, or split
  /// frames.
  static constexpr std::uint32_t kFramingBytes = 14 + 2 * 4 + 12;

  /// Finds or creates the port. Call start_eal() before, and configure() and start() after.
  static Result<std::unique_ptr<EthernetDevice>> probe(const DeviceConfig& config);
  EthernetDevice(const EthernetDevice&) = delete;
  EthernetDevice& operator=(const EthernetDevice&) = delete;
  ~EthernetDevice();

  /// The device receives into `rx_pool`, which must outlive it.
  Status configure(rte_mempool* rx_pool);
  /// Starts the device and waits for its link. A pending SIGINT or SIGTERM ends the wait.
  Status start();
  /// Lets frames to a multicast address in, by the finest filter that the device has.
  Status admit_multicast(const MacAddress& group);

  BurstGuard claim_receive_queue(std::uint16_t queue = 0) const { return BurstGuard(id_, queue); }
  /// Returns nothing if the claim of that queue failed or the device is being restarted.
  std::uint16_t receive(const BurstGuard& claim, std::span<rte_mbuf*> burst,
                        std::uint16_t queue = 0) {
    if (!claim || !running_) return 0;
    BypassPort* const bypass = hub_.port();
    const std::uint16_t bypassed = bypass == nullptr ? 0 : bypass->receive(burst);
    const auto room = static_cast<std::uint16_t>(burst.size() - bypassed);
    return rx_use_[queue].count(bypassed +
                                rte_eth_rx_burst(id_, queue, burst.data() + bypassed, room));
  }
  /// Sends what the queue takes and returns how many; the rest stays the caller's. Takes nothing
  /// while another thread uses the queue or the device is being restarted. A card may free the
  /// frames in bulk, so they must come from one pool, and have no other reference.
  std::uint16_t transmit(std::uint16_t queue, std::span<rte_mbuf*> burst) {
    const BurstGuard claim(id_, BurstGuard::kFirstTransmitQueue + queue);
    if (!claim || !running_) return 0;
    BypassPort* const bypass = hub_.port();
    if (bypass != nullptr && bypass->is_open()) {
      return tx_use_[queue].count(bypass->transmit(id_, burst));
    }
    auto count = static_cast<std::uint16_t>(burst.size());
    if (driver_prepares_ && count != 0) {
      count = rte_eth_tx_prepare(id_, queue, burst.data(), count);
      if (count == 0) {  // A frame that the driver refuses would block the queue for ever.
        rte_pktmbuf_free(burst[0]);
        tx_use_[queue].refused.add();
        return 1;
      }
    }
    return tx_use_[queue].count(rte_eth_tx_burst(id_, queue, burst.data(), count));
  }

  const HubBypass& hub() const { return hub_; }

  /// A bond sends its LACP frames only within a burst, so call this at least every 100 ms.
  void send_control_frames() {
    if (is_bond_) transmit(0, {});
  }

  const std::string& name() const { return config_.device; }
  /// The NUMA node that the device is attached to, or SOCKET_ID_ANY.
  int numa_node() const { return rte_eth_dev_socket_id(id_); }
  const MacAddress& mac() const { return mac_; }
  std::uint16_t vlan() const { return config_.vlan; }
  std::uint16_t tx_queues() const { return tx_queues_; }
  std::uint16_t rx_queues() const { return rx_queues_; }
  /// The first queue, which gets the group's frames and all that are not steered, is the longest.
  std::uint16_t rx_descriptors(std::uint16_t queue = 0) const;
  std::uint64_t frames_received(std::uint16_t queue) const { return rx_use_[queue].frames.get(); }
  /// Whether it checks the sums that `offload` names, such as RTE_ETH_RX_OFFLOAD_UDP_CKSUM.
  bool rx_verifies(std::uint64_t offload) const { return (rx_offloads_ & offload) != 0; }
  bool tx_completes_checksums() const { return (tx_offloads_ & kTxChecksums) != 0; }
  /// Whether the driver prepares the checksum fields. Otherwise the sender of a frame must put the
  /// sum of the pseudo-header there.
  bool driver_prepares_checksums() const { return driver_prepares_; }
  /// Whether a stalled queue is a fault. With a software device it means that the peer is slow.
  bool can_hang() const;

  // The caller of the following holds a ControlLock if other threads control the device too.

  struct Link {
    bool is_up = false;
    std::uint32_t mbps = 0;          // It is 0 if the speed is unknown.
    std::vector<bool> members = {};  // Whether each of bond_members() has a link.
  };
  Link link() const;
  /// Does what a memif client does not do by itself. Without a link it tries once to find its peer,
  /// and with one it looks for a way around its hub.
  void connect(bool has_link);
  /// Whether the driver has asked for a reset since the last call.
  bool take_reset_request() { return reset_requested_.exchange(false, std::memory_order_relaxed); }
  /// Some drivers (bnxt) recover from a fault by themselves. From kRunning until kSucceeded, and
  /// after kFailed, the device must not be controlled.
  enum class Recovery : std::uint8_t { kNone, kRunning, kSucceeded, kFailed };
  /// Returns the driver's latest report. It returns kSucceeded once, and kNone after that.
  Recovery take_recovery();
  /// Sets the steering and the filters, which a start or a driver's own recovery may have lost.
  Status restore_filters();
  /// Resets the device and restores its queues, address and multicast filter.
  Status reset();
  /// Frames that the device could not receive for want of memory, and could not send.
  struct Drops {
    std::uint64_t no_buffer = 0;
    std::uint64_t tx_errors = 0;
  };
  struct Statistics {
    Drops drops;
    std::uint64_t refused = 0;  // frames that the driver could not prepare; no reset clears this
    std::uint64_t rx_errors = 0;
    PortActivity activity;
  };
  /// Returns nothing if the device does not answer.
  std::optional<Statistics> statistics() const;

 private:
  static constexpr std::uint64_t kTxChecksums =
      RTE_ETH_TX_OFFLOAD_IPV4_CKSUM | RTE_ETH_TX_OFFLOAD_UDP_CKSUM;

  static_assert(RTE_MAX_ETHPORTS <= BurstGuard::kPortsMax);

  /// Written by whoever has claimed the queue.
  struct alignas(64) QueueUse {
    Counter bursts;
    Counter frames;
    Counter refused;

    std::uint16_t count(std::uint16_t moved) {
      bursts.add();
      frames.add(moved);
      return moved;
    }
  };

  static int on_event(std::uint16_t port, rte_eth_event_type event, void* device, void* result);
  explicit EthernetDevice(DeviceConfig config)
      : config_(std::move(config)), is_bond_(is_bond(config_.device)) {}
  Status find();
  Status attach_members();
  Status set_up_queues();
  Status set_up_single_rx_queue();
  Status set_multicast_filter();
  void steer_ports();
  int try_start();
  void stop();
  void tear_down(const std::function<void()>& step) const;

  std::uint16_t id_ = RTE_MAX_ETHPORTS;
  // Sequentially consistent: a burst reads it after claiming its queue, and stop() clears it before
  // it waits for the bursts, so no burst runs on a stopped device.
  std::atomic<bool> running_{false};
  HubBypass hub_;
  std::atomic<bool> reset_requested_{false};  // Set by the driver's callback; publishes no data.
  std::atomic<Recovery> recovery_{Recovery::kNone};  // Set by the callback; publishes no data.
  bool driver_prepares_ = false;
  bool has_link_interrupt_ = false;
  bool probed_here_ = false;
  bool memif_client_ = false;
  std::uint16_t tx_queues_ = 1;
  std::uint16_t tx_queues_without_steering_ = 1;
  std::uint16_t rx_queues_ = 1;
  std::uint16_t steering_entries_ = 0;
  std::vector<std::uint8_t> steering_key_;  // DPDK keeps a pointer to it.
  std::uint16_t rx_descriptors_ = 0;
  std::uint16_t tx_descriptors_ = 0;
  std::uint64_t rx_offloads_ = 0;
  std::uint64_t tx_offloads_ = 0;
  MacAddress mac_;
  const DeviceConfig config_;
  const bool is_bond_;
  std::string driver_;  // A bond has that of its members.
  std::vector<std::uint16_t> member_ports_;
  rte_mempool* rx_pool_ = nullptr;
  std::vector<MacAddress> groups_;
  std::array<QueueUse, BurstGuard::kFirstTransmitQueue> rx_use_;
  std::array<QueueUse, BurstGuard::kTransmitQueuesMax> tx_use_;
};

}  // namespace annulus::dataplane
