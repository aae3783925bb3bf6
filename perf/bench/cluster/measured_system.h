// What `annulus bench cluster` needs from a group of servers that speak the Redis protocol.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "dataplane/result.h"

namespace annulus::bench {

/// Reads all keys through one port, and fails unless they hold what was written.
using ReadBack = std::function<Status(std::uint16_t port)>;

/// The work of one server, either since its start or for each command of the whole system.
struct ServerWork {
  double cpu_ns = 0;         // of its process, with idle polling
  double written_bytes = 0;  // to disk
  double sent_bytes = 0;     // to other servers, where a multicast counts once
  /// The rest is known only of Annulus. This is the time of the polls that did work, by kind of
  /// stage: "worker" includes "worker2".
  std::map<std::string, double> stage_ns;
  double polling_ns = 0;  // of all polls
};

class MeasuredSystem {
 public:
  virtual ~MeasuredSystem() = default;

  /// The ports of 127.0.0.1 that take writes.
  virtual std::vector<std::uint16_t> ports() const = 0;
  /// One for each server.
  virtual std::vector<pid_t> pids() const = 0;
  /// What the servers have counted themselves, in the order of pids(). The caller adds what the
  /// kernel knows: `cpu_ns` and `written_bytes`.
  virtual annulus::Result<std::vector<ServerWork>> work() const = 0;
  /// Waits for the background work that a load has left, which would slow the next system down.
  virtual Status settle() const = 0;
  /// Fails unless every replica has what `read_back` expects.
  virtual Status verify(const ReadBack& read_back) const = 0;
};

}  // namespace annulus::bench
