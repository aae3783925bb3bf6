// What the roles of one NIC port share: the device and its monitor, the frame pools, the net stack,
// the inboxes and the receive side. Each DpdkTransport holds a reference; the last closes the port.
#pragma once

#include <memory>
#include <span>
#include <vector>

#include "dataplane/dpdk/dpdk.h"
#include "dataplane/dpdk/mbuf_pool.h"
#include "dataplane/dpdk/packet_distributor.h"

namespace annulus::dataplane {

class DpdkPort {
 public:
  static Result<std::shared_ptr<DpdkPort>> open(DpdkConfig config,
                                                std::span<const Endpoint> endpoints);

  /// Makes `role` a member of a multicast group. Other roles may be polling meanwhile.
  Status join(std::uint32_t role, const Endpoint& group);
  void register_counters(Registry& registry, const std::string& node) const;

  EthernetDevice& device() { return *device_; }
  const DeviceMonitor& monitor() const { return monitor_; }
  SharedNetStack& stack() { return stack_; }
  PacketDistributor& distributor(std::uint16_t queue) { return *distributors_[queue]; }
  /// The receive queue that a role polls in every turn, or null if a ReceiverStage does that.
  PacketDistributor* distributor_of(std::uint32_t role) {
    return has_receiver_stage_ ? nullptr : distributors_[role % distributors_.size()].get();
  }
  Counters<TransportCounter>& receiver_counters() { return receiver_counters_; }
  const RoleInboxes& inboxes() const { return inboxes_; }
  /// Numbers the senders that are no roles, after those that are. Start-up only.
  std::uint32_t take_sender_number() {
    return static_cast<std::uint32_t>(inboxes_.size()) + further_senders_++;
  }
  MbufPool& tx_pool() { return pools_.tx; }
  /// Buffers for the frames that `role` sends to other roles of the port, if there are others.
  BufferPool& sibling_pool(std::uint32_t role) { return *sibling_pools_[role]; }
  const MacAddress& mac() const { return mac_; }
  std::uint32_t frame_bytes_max() const { return frame_bytes_max_; }
  /// One role's share of the frames that may wait to be received.
  std::uint32_t role_queue_frames(std::uint32_t role) const {
    const std::uint16_t queues = device_->rx_queues();
    if (queues == 1 || role >= queues) return role_queue_frames_[role];
    // Other roles move the frames to its inbox if it does not poll for a while.
    return std::min<std::uint32_t>(device_->rx_descriptors(static_cast<std::uint16_t>(role)),
                                   inbox_frames_);
  }

 private:
  struct Pools {
    MbufPool rx;
    MbufPool tx;
  };
  static Result<Pools> create_pools(const DpdkConfig& config, std::uint32_t roles, int numa_node);
  DpdkPort(const DpdkConfig& config, std::span<const Endpoint> endpoints, Pools pools,
           std::unique_ptr<EthernetDevice> device);

  // Destroyed in reverse order: everything that holds frames goes before the pools.
  Pools pools_;
  std::vector<std::unique_ptr<BufferPool>> sibling_pools_;
  std::unique_ptr<EthernetDevice> device_;
  const MacAddress mac_;
  const std::uint32_t frame_bytes_max_;
  const std::uint32_t queue_frames_;  // of the first receive queue
  const std::vector<std::uint32_t> role_queue_frames_;
  const std::uint32_t inbox_frames_;
  const RoleInboxes inboxes_;
  DeviceMonitor monitor_;
  SharedNetStack stack_;
  std::vector<std::unique_ptr<PacketDistributor>> distributors_;  // by receive queue
  const bool has_receiver_stage_;
  std::uint32_t further_senders_ = 0;
  Counters<TransportCounter> receiver_counters_;
};

}  // namespace annulus::dataplane
