// Finds out by measuring whether speculation shortens a replica's response time. That depends on
// the service, the load, the disk, and on who shares the workers' cores, so no setting can know it.
// The engine owns it, and only the first worker's core calls it.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/types.h"
#include "dataplane/clock.h"

namespace annulus::statemachine {

/// The order is divided into cycles. In each cycle, the first window of instances is speculated,
/// the second is not, and the rest is speculated if that has paid in the recent cycles. All
/// replicas use the same windows, so a trial also shows what they cost each other.
class SpeculationTrial {
 public:
  static constexpr std::uint32_t kWindowInstances = 16;
  static constexpr std::uint32_t kCycleInstances = 8 * kWindowInstances;

  /// A trial that is not enabled allows every instance.
  explicit SpeculationTrial(bool is_enabled) : is_enabled_(is_enabled) {}

  bool allows(consensus::Instance instance) const;

  /// The workers have finished the value of `instance`, which arrived at the time `received`.
  void on_executed(consensus::Instance instance, Nanos received);
  /// Call this at the start of every turn. A value counts as finished at the start of the next
  /// turn, because the time of its own turn was read before the first worker executed it.
  void on_turn(Nanos now) {
    if (untimed_ != 0 || has_ended_) update(now);
  }

 private:
  static constexpr std::uint32_t kSamples = 2 * kWindowInstances;
  static_assert(kSamples <= 32, "a mask has one bit for each sample");

  void update(Nanos now);
  void compare_windows();

  const bool is_enabled_;
  int score_ = 0;  // rises when speculation was clearly faster, and falls otherwise
  std::uint64_t cycle_ = 0;
  std::array<Nanos, kSamples> samples_{};
  std::uint32_t untimed_ = 0;  // the samples that still hold the time of arrival
  std::uint32_t timed_ = 0;    // the samples that hold a response time
  bool has_ended_ = false;     // The order has passed both windows.
};

}  // namespace annulus::statemachine
