// Tells whether a learner is far behind the decisions, and whether it is gaining on them. The
// learner owns it and reports the result, because only the replica knows how its load proceeds.
// Pure.
#pragma once

#include <cstdint>

#include "consensus/types.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

class CatchUp {
 public:
  static constexpr Nanos kPeriod = 250 * kMillisecond;
  /// A replica is losing after this many periods in a row in which it did less than was ordered.
  static constexpr std::uint32_t kPeriodsUntilLosing = 3;
  /// A learner this close to the decisions has caught up.
  static constexpr std::uint64_t kNear = 64;
  /// So has one that stays within its window for this long. A cluster that runs at the pace of this
  /// replica keeps its window full, so it would never come nearer.
  static constexpr Nanos kWithinWindowFor = 100 * kMillisecond;

  explicit CatchUp(std::uint32_t window) : window_(window) {}

  /// The learner has delivered or passed over a value of this size.
  void on_value(std::uint32_t bytes) {
    ++period_.values;
    recent_bytes_ += bytes - recent_bytes_ / kRecentValues;
  }
  /// `total` counts the bytes of state that the replica has recovered since its start.
  void set_recovered_bytes(std::uint64_t total) { recovered_bytes_ = total; }
  /// Call it once a turn. `next` is the first instance that has not been delivered.
  void update(Instance next, Instance decided_below, Nanos now);

  /// Whether the backlog has exceeded the learner's window, and the learner has not caught up yet.
  /// A replica that is losing stays far behind, even if it has just skipped ahead.
  bool is_far_behind() const { return is_far_behind_ || is_losing(); }
  /// Whether the replica's remaining work, which is its backlog and the rest of its load, keeps
  /// growing. Skipping ahead to a peer's checkpoint is no gain.
  bool is_losing() const { return periods_lost_ == kPeriodsUntilLosing; }

 private:
  static constexpr std::uint64_t kRecentValues = 64;

  struct Period {
    Nanos began_at = 0;
    Instance decided_below{};           // at its beginning
    std::uint64_t recovered_bytes = 0;  // at its beginning
    std::uint64_t values = 0;
  };

  const std::uint32_t window_;
  bool is_far_behind_ = false;
  Nanos beyond_window_at_ = 0;
  Period period_;
  std::uint32_t periods_lost_ = 0;
  std::uint64_t recovered_bytes_ = 0;
  std::uint64_t recent_bytes_ = 0;  // kRecentValues times the running mean of a value's size
};

}  // namespace annulus::consensus
