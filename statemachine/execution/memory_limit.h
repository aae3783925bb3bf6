// The interface of a service whose memory limit is replicated state (replicated_limits.h). The
// limit decides which commands are refused, so it must be equal on all replicas and in every
// replay. The memory that one replica has reserved may differ from it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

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
  virtual bool has_room_for(std::span<const AtomicCommand> group, Rules rules) const = 0;
  /// How much it can take of the writes that all groups of replicas admit (batch/shared_credit.h).
  /// These skip its checks, and may exceed that by a credit_share() of its limit.
  virtual std::uint64_t room_for_credit(bool uses_headroom) const = 0;
  /// Is called after such a write has added so much while no other worker was executing. It frees
  /// at least as much of what OwnedService::unfreed_bytes() counts, as an ordinary write would.
  virtual void reclaim(std::uint64_t /*added_bytes*/) {}

  // A service that may drop some of its state, as a cache does, can let a write pass the limit and
  // free the memory right after it. Replicas differ in which commands they enclose in these calls,
  // but all enclose those whose declared growth does not fit.

  /// Only a command that spans key classes may change the answer.
  virtual bool allows_overdraft() const { return false; }
  /// The next command or atomic group may pass the limit.
  virtual void begin_overdraft() {}
  /// Is called after that command, whose parts are `write`, until it returns false. Otherwise it
  /// has replaced `body` with a write that lowers used_bytes(), which the engine executes and
  /// records.
  virtual bool make_repayment(std::span<const AtomicCommand> /*write*/,
                              std::vector<std::byte>& /*body*/) {
    return false;
  }
  /// Whether it has enough state that it may drop, so that being full is no reason for an alarm.
  virtual bool can_free_space() const { return false; }
};

constexpr std::uint64_t credit_share(std::uint64_t limit_bytes) { return limit_bytes / 8; }

/// Ends the process with a message that says which setting to raise, and to what.
[[noreturn]] void exit_for_lack_of_memory(const char* service, std::uint64_t reserved_bytes,
                                          std::uint64_t needed_bytes);

/// Rounds up, so that the result is a sufficient value of `memory_mb`.
constexpr unsigned long long to_mebibytes(std::uint64_t bytes) {
  return (bytes + (1U << 20) - 1) >> 20;
}

}  // namespace annulus::statemachine
