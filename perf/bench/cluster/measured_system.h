// What `annulus bench cluster` needs from a group of servers that speak the Redis protocol.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <vector>

#include "dataplane/result.h"

namespace annulus::bench {

/// Reads all keys through one port, and fails unless they hold what was written.
using ReadBack = std::function<Status(std::uint16_t port)>;

class MeasuredSystem {
 public:
  virtual ~MeasuredSystem() = default;

  /// The ports of 127.0.0.1 that take writes.
  virtual std::vector<std::uint16_t> ports() const = 0;
  /// One for each server.
  virtual std::vector<pid_t> pids() const = 0;
  /// Waits for the background work that a load has left, which would slow the next system down.
  virtual Status settle() const = 0;
  /// Fails unless every replica has what `read_back` expects.
  virtual Status verify(const ReadBack& read_back) const = 0;
};

}  // namespace annulus::bench
