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
  PacketDistributor& distributor() { return distributor_; }
  const RoleInboxes& inboxes() const { return inboxes_; }
  MbufPool& tx_pool() { return pools_.tx; }
  /// Buffers for the frames that `role` sends to other roles of the port, if there are others.
  BufferPool& sibling_pool(std::uint32_t role) { return *sibling_pools_[role]; }
  const MacAddress& mac() const { return mac_; }
  std::uint32_t frame_bytes_max() const { return frame_bytes_max_; }
  /// One role's share of the frames that may wait to be received.
  std::uint32_t role_queue_frames() const { return role_queue_frames_; }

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
  const std::uint32_t role_queue_frames_;
  const RoleInboxes inboxes_;
  DeviceMonitor monitor_;
  SharedNetStack stack_;
  PacketDistributor distributor_;
};

}  // namespace annulus::dataplane
