// The interface of a service whose memory limit is replicated state (replicated_limits.h). The
// limit decides which commands are refused, so it must be equal on all replicas and in every
// replay. The memory that one replica has reserved may differ from it.
#pragma once

#include <cstdint>
#include <span>

#include "statemachine/batch.h"

namespace annulus::statemachine {

/// All methods are called while no command is being executed.
class MemoryLimit {
 public:
  virtual ~MemoryLimit() = default;

  /// The largest limit that this replica has memory for. It is the limit until set_limit().
  virtual std::uint64_t reserved_bytes() const = 0;
  /// What the state counts towards the limit. It may exceed the limit.
  virtual std::uint64_t used_bytes() const = 0;
  /// How many commands this replica has refused for lack of memory since it started.
  virtual std::uint64_t refusals() const = 0;
  /// A limit above reserved_bytes() is allowed. The service then calls exit_for_lack_of_memory()
  /// instead of refusing a command that other replicas would execute.
  virtual void set_limit(std::uint64_t bytes) = 0;
  /// True if none of this service's commands in `group` would be refused for lack of memory. The
  /// answer may err towards false, but it depends on the replicated state only.
  virtual bool has_room_for(std::span<const AtomicCommand> group,
                            std::uint16_t feature_level) const = 0;
};

/// Ends the process with a message that says which setting to raise, and to what.
[[noreturn]] void exit_for_lack_of_memory(const char* service, std::uint64_t reserved_bytes,
                                          std::uint64_t needed_bytes);

/// Rounds up, so that the result is a sufficient value of `memory_mb`.
constexpr unsigned long long to_mebibytes(std::uint64_t bytes) {
  return (bytes + (1U << 20) - 1) >> 20;
}

}  // namespace annulus::statemachine
