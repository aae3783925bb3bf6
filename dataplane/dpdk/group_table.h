// IGMP snooping for the hub: which ports have reported which multicast groups. It saves copying
// every group frame to processes that would only drop it. Knows no DPDK.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "dataplane/dpdk/packet.h"

namespace annulus::dataplane {

/// Memberships never expire, which at worst forwards too much.
class GroupTable {
 public:
  /// One bit for each port, counted from 0.
  using Ports = std::uint32_t;
  static constexpr Ports kAllPorts = ~Ports{0};

  /// Learns from an Ethernet frame if it is a membership report. Reads nothing outside `frame`.
  void snoop(std::span<const std::byte> frame, std::uint32_t port);

  /// The ports that frames to `to` go to: all, unless it belongs to a group that was reported.
  Ports members(const MacAddress& to) const;

 private:
  struct Group {
    MacAddress mac;
    Ports members = 0;
  };
  void add(std::uint32_t group, std::uint32_t port);

  std::array<Group, 64> groups_;  // Further groups go to all ports.
  std::uint32_t count_ = 0;
};

}  // namespace annulus::dataplane
