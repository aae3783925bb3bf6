// Ports for the tests of this folder: pairs of DPDK's ring devices, each receiving what the other
// sends.
#pragma once

#include <rte_eth_ring.h>
#include <rte_ring.h>

#include <string>
#include <utility>
#include <vector>

#include "dataplane/dpdk/eal.h"

namespace annulus::dataplane {

/// Frames that fit between two joined ports, in each direction.
constexpr std::uint32_t kTestRingFrames = 1'023;

inline DpdkConfig test_config(const std::string& device, const Endpoint& endpoint,
                              std::uint32_t mtu = 1500) {
  return {.eal = {.file_prefix = "annulus_test", .memory_mib = 512},
          .device = device,
          .endpoint = endpoint,
          .mtu = mtu,
          .rx_queue_frames = 256,
          .tx_queue_frames = 256,
          .rx_frames_held = 256,
          .threads = 2};
}

inline void start_test_eal() {
  const EalConfig eal = test_config("", {}).eal;
  CHECK(start_eal(eal, eal.memory_mib).ok());
}

/// The device strings of a new pair. All `tx_queues` of a port lead to the other's receive queue.
inline std::pair<std::string, std::string> joined_ports(unsigned tx_queues = 1) {
  static int pairs = 0;
  const std::string name = std::string("j").append(std::to_string(pairs++));
  const auto create = [&](const char* suffix) {
    rte_ring* ring = rte_ring_create((name + suffix).c_str(), kTestRingFrames + 1, 0,
                                     RING_F_SC_DEQ | (tx_queues == 1 ? RING_F_SP_ENQ : 0));
    CHECK(ring != nullptr);
    return std::vector<rte_ring*>(tx_queues, ring);
  };
  const std::vector<rte_ring*> there = create("t");
  const std::vector<rte_ring*> back = create("b");
  CHECK(rte_eth_from_rings((name + "a").c_str(), back.data(), 1, there.data(), tx_queues, 0) >= 0);
  CHECK(rte_eth_from_rings((name + "z").c_str(), there.data(), 1, back.data(), tx_queues, 0) >= 0);
  return {"net_ring_" + name + "a", "net_ring_" + name + "z"};
}

}  // namespace annulus::dataplane
