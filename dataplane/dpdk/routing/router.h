// The router through which a DPDK port reaches other subnets.
#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "dataplane/result.h"

namespace annulus::dataplane {

/// The default stands for no router: every address then counts as a neighbour.
struct Router {
  std::uint32_t address = 0;
  std::uint32_t subnet_mask = 0;

  bool is_in_subnet(std::uint32_t other) const { return ((other ^ address) & subnet_mask) == 0; }
  /// Returns the neighbour that takes the packets for `to`.
  std::uint32_t next_hop(std::uint32_t to) const { return is_in_subnet(to) ? to : address; }
};

/// Takes the router's address with the prefix length of its subnet, as in "10.0.1.1/24".
Result<Router> parse_router(const std::string& text);
/// Returns the first of `routers` whose subnet has a port's address, or none if the list is empty.
Result<Router> router_for(std::span<const std::string> routers, std::uint32_t address);

}  // namespace annulus::dataplane
