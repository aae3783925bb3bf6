// Keeps a write to several partitions from being refused by some and executed by the others, at
// feature level 7, where the groups share no credit. It goes by the last status of the fullest one.
// An admitted write may use the headroom above the limit, which covers the age of that status.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/stage.h"
#include "services/kv/kv_codec.h"
#include "statemachine/batch.h"

namespace annulus::proxy {

class PartitionBudget {
 public:
  enum class Verdict : std::uint8_t {
    kAdmit,
    kRefuse,
    kWait,  // for a new status
  };

  /// Each of the proxy's `threads` has an equal part of what the proxy may admit.
  PartitionBudget(std::uint8_t kv_service, std::size_t threads)
      : kv_service_(kv_service), threads_(threads) {}

  /// Judges a command of the key-value store, or an atomic group. In a store that `evicts`, it
  /// refuses only once the store has stayed full for a while.
  Verdict judge(std::uint8_t service, std::span<const std::byte> body, bool evicts, Nanos now);
  /// Lets the command that was just admitted use the headroom. `body` is a copy of what was judged.
  void grant_headroom(std::span<std::byte> body) const;

  bool wants_status() const { return waiting_since_ != kNever && asked_at_ < waiting_since_; }
  void learn(const statemachine::kv::KvStatus& status, Nanos asked_at);

 private:
  const std::uint8_t kv_service_;
  const std::size_t threads_;
  std::uint64_t used_bytes_ = 0;
  std::uint64_t limit_bytes_ = 0;
  std::uint64_t admitted_bytes_ = 0;  // since the last status
  Nanos asked_at_ = 0;                // of the last status
  Nanos waiting_since_ = kNever;
  Nanos full_since_ = kNever;  // No write has fitted since then.
  std::vector<statemachine::AtomicCommand> parts_;
  std::vector<std::size_t> growing_;  // where the commands that may grow begin in the body
};

}  // namespace annulus::proxy
