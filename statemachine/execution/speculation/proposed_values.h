// The values that the learner has seen proposed and not yet decided, in the order of their
// instances. It also decides whether speculation is worth trying at present. The sequencer owns it.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <utility>

#include "consensus/learner/delivery.h"
#include "statemachine/execution/engine_options.h"
#include "statemachine/execution/speculation/speculation_trial.h"

namespace annulus::statemachine {

class ProposedValues {
 public:
  /// At most `published_max` of them are given to the workers at a time. `trial` outlives it.
  ProposedValues(Speculate speculate, const SpeculationTrial& trial, std::uint32_t published_max);

  /// For the network stage: whether it should tell of proposed values. Only a hint.
  const std::atomic<bool>& wanted() const { return wanted_; }

  void add(consensus::Delivery&& delivery, Nanos now);
  /// The next one to publish, or null. Tell the outcome by one of the three calls below.
  const consensus::Delivery* next() const {
    const bool may = !is_blocked_ && published_ < published_max_ && published_ < values_.size();
    return may && trial_.allows(values_[published_].instance) ? &values_[published_] : nullptr;
  }
  void on_published() { ++published_; }
  /// It does not concern this replica.
  void drop_next() { values_.erase(values_.begin() + published_); }
  /// It cannot be speculated, so nothing behind it can either, until it is decided.
  void block() { is_blocked_ = true; }

  /// How many are with the workers. Their descriptors are the last ones in the ring.
  std::uint32_t published() const { return published_; }
  /// Returns true if the decided value is the oldest published one, which then leaves the queue.
  bool confirm(const consensus::Delivery& decided);
  /// All published ones were cancelled. They may be published again.
  void on_cancelled();
  /// Call it for every decided value, after the two above.
  void on_decided(consensus::Instance instance, bool only_reads);
  /// Call it for every turn in which the replica had nothing to do.
  void on_idle() {
    if (std::exchange(values_since_idle_, 0) != 0) update_wanted();
  }

  /// When the oldest has waited so long that it is probably never decided.
  Nanos deadline() const { return values_.empty() ? kNever : moved_at_ + kWaitMax; }
  /// None may be published.
  void clear();

 private:
  static constexpr Nanos kWaitMax = 100 * kMillisecond;

  void update_wanted();

  const Speculate speculate_;
  const SpeculationTrial& trial_;
  const std::uint32_t published_max_;
  std::deque<consensus::Delivery> values_;
  std::uint32_t published_ = 0;
  bool is_blocked_ = false;
  Nanos moved_at_ = 0;
  int credit_;                           // rises with confirmations, and falls with cancellations
  std::uint32_t paused_for_values_ = 0;  // after the credit was used up
  std::uint32_t values_since_reads_;
  std::uint32_t values_since_idle_ = 0;
  alignas(64) std::atomic<bool> wanted_{false};  // Another core reads it all the time.
};

}  // namespace annulus::statemachine
