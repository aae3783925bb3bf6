// TCP ports for the servers that the demo, the benchmarks and `annulus chaos` start.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/udp/udp_socket.h"

namespace annulus::tools {

/// Holds consecutive TCP ports of 127.0.0.1 for as long as it lives. The kernel could give a port
/// that is merely free to any outgoing connection while its server starts or restarts.
///
/// A server can listen on a reserved port if it sets SO_REUSEADDR, as the proxy and Redis do.
/// While none listens, connections to the port are refused.
class ReservedPorts {
 public:
  explicit ReservedPorts(std::uint32_t count = 1);

  std::uint16_t first() const { return first_; }

 private:
  bool try_reserve(std::uint32_t count);

  std::uint16_t first_ = 0;
  std::vector<dataplane::Descriptor> sockets_;
};

}  // namespace annulus::tools
