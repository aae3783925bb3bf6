// Wakes the process of a hub's port when frames arrive for it, as a card's interrupt would. Servers
// that share their cores can then sleep instead of polling in each other's way. A bell is a
// datagram socket beside the port's own. Ports count from 0. Knows no DPDK.
#pragma once

#include <sys/un.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "dataplane/udp/udp_socket.h"

namespace annulus::dataplane {

/// The end that a port's process waits at. It stays the same when the hub is replaced.
class Doorbell {
 public:
  /// Replaces the bell of the port's last process. Returns nothing if the system refuses that.
  static std::optional<Doorbell> open(const std::string& directory, std::uint32_t port);

  /// It polls readable from a ring until silence().
  int descriptor() const { return socket_.get(); }
  /// Returns how many rings it has taken.
  int silence() const;

 private:
  explicit Doorbell(Descriptor socket) : socket_(std::move(socket)) {}

  Descriptor socket_;
};

/// Rings the bells of a hub's ports. Any thread may use it.
class DoorbellRinger {
 public:
  DoorbellRinger() = default;
  DoorbellRinger(const std::string& directory, std::uint32_t ports);

  /// Never blocks, and does nothing if the port has no bell.
  void ring(std::uint32_t port) const;

 private:
  Descriptor socket_;
  std::vector<sockaddr_un> bells_;
};

}  // namespace annulus::dataplane
