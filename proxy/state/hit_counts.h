// keyspace_hits and keyspace_misses of one thread. They are judged by the replies to reads, because
// a replica may execute a read several times or not at all.
#pragma once

#include <cstdint>
#include <span>

#include "proxy/protocol/commands/request.h"
#include "statemachine/batch.h"

namespace annulus::proxy {

class HitCounts {
 public:
  /// Takes the status of a reply that is_looked_up_value().
  void add_value(statemachine::CommandStatus status) {
    hits_ += status == statemachine::CommandStatus::kOk ? 1 : 0;
    misses_ += status == statemachine::CommandStatus::kNotFound ? 1 : 0;
  }
  /// Takes any reply. `lookups` is the result of count_lookups().
  void add(std::uint32_t lookups, ReplyShape shape, statemachine::CommandStatus status,
           std::span<const std::byte> reply);

  std::uint64_t hits() const { return hits_; }
  std::uint64_t misses() const { return misses_; }

 private:
  std::uint64_t hits_ = 0;
  std::uint64_t misses_ = 0;
};

}  // namespace annulus::proxy
