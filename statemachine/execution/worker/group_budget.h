// Bounds the time that one atomic group can take. Built-in services report what each part has cost,
// and the ServiceCaller checks the sum after each part. A part never learns how much is left, so
// its outcome is the same when a tail replays it alone.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

namespace annulus::statemachine {

/// All replicas must report the same. Keeping the inverse of a part may only raise its cost.
struct PartCost {
  /// The share that stands for the whole budget of a script.
  static constexpr std::uint64_t kWholeBudget = 1'000'000'000;

  std::uint64_t script_share = 0;
  std::uint64_t work = 0;  // outside scripts, roughly in machine instructions
  /// The memory that its inverse holds, less that by which it has shrunk the state.
  std::uint64_t overwritten_bytes = 0;

  // A script or a Redis command has the status kOk even if it has met a limit.
  /// A command that it has called was refused at the memory limit.
  bool lacks_memory = false;
  /// The error with which any other limit has ended it. It lies in the part's reply.
  std::string_view limit_error;
};

/// It is null unless this thread is executing one part of a group that has a budget.
[[gnu::tls_model("initial-exec")]] inline thread_local constinit PartCost* part_cost = nullptr;

class GroupBudget {
 public:
  /// This is as much as a script may do by default.
  static constexpr std::uint64_t kWorkMax = 10'000'000'000;
  static constexpr std::uint64_t kOverwrittenBytesMax = std::uint64_t{64} << 20U;

  /// A budget that is not enforced stays unused.
  explicit GroupBudget(bool is_enforced) : is_enforced_(is_enforced) {}

  /// Calls `execute()`, which executes one part if the budget is enforced, and returns its result.
  template <typename Execute>
  bool measure(const Execute& execute) {
    PartCost& cost = last_part_ = {};
    part_cost = is_enforced_ ? &cost : nullptr;
    const bool result = execute();
    part_cost = nullptr;
    script_share_ += cost.script_share;
    work_.add(cost.work);
    overwritten_bytes_.add(cost.overwritten_bytes);
    return result;
  }

  const PartCost& last_part() const { return last_part_; }
  bool is_enforced() const { return is_enforced_; }
  bool is_exceeded() const {
    return script_share_ > PartCost::kWholeBudget || work_.without_largest() > kWorkMax;
  }
  /// Whether the group should be taken back rather than go on without its inverses. One that keeps
  /// overwriting large values is likely to exceed the budget later, and could then not be undone.
  bool has_overwritten_too_much() const {
    return overwritten_bytes_.without_largest() > kOverwrittenBytesMax;
  }

 private:
  /// The costliest part is free, so that a command may do in a group what it may do alone.
  struct Tally {
    void add(std::uint64_t amount) {
      sum += amount;
      largest = std::max(largest, amount);
    }
    std::uint64_t without_largest() const { return sum - largest; }

    std::uint64_t sum = 0;
    std::uint64_t largest = 0;
  };

  bool is_enforced_;
  PartCost last_part_;
  std::uint64_t script_share_ = 0;
  Tally work_;
  Tally overwritten_bytes_;
};

}  // namespace annulus::statemachine
