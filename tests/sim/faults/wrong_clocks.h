// The clocks of a cluster in which one server is wrong. Its calendar clock keeps stepping, ahead
// and behind, by seconds or by years. Those of all other machines are right.
#pragma once

#include <cstdint>
#include <string>

#include "consensus/clock/cluster_clock.h"
#include "node/simulation/world/host_clock.h"
#include "node/simulation/world/world.h"

namespace annulus::sim {

class WrongClocks final : private consensus::HostClock {
 public:
  /// `world` outlives it. The seed chooses the steps.
  WrongClocks(World& world, std::uint64_t seed)
      : world_(world), seed_(seed), right_([&world] { return world.now(); }) {}

  /// Machines with the same number have the same clock, as the nodes of one server do.
  const consensus::HostClock& of(std::uint32_t machine) const {
    if (machine == seed_ % 3) return *this;
    return right_;
  }

  /// Checks a client's time, and returns the milliseconds that it says have passed in this run.
  std::int64_t check(consensus::ClusterClock& clock) {
    constexpr std::int64_t kSlackMs = 1'000;  // Faults delay answers, but no step is this small.
    const std::int64_t time = clock.now_ms();
    const std::int64_t error_ms = time - true_time_ms(world_.now());
    if (error_ms > kSlackMs || (error_ms < -kSlackMs && !clock.offset().is_provisional)) {
      world_.failure().set("time: a client's time is off by " + std::to_string(error_ms) + " ms");
    }
    ++checks_;
    return time - true_time_ms(0);
  }
  std::uint64_t checks() const { return checks_; }

 private:
  static constexpr Nanos kStepInterval = 20 * kMillisecond;

  std::int64_t calendar_us() const override {
    Rng step(seed_ + static_cast<std::uint64_t>(world_.now() / kStepInterval));
    const std::int64_t seconds = pick(step, {8, 7'200, 1'000'000'000});
    return right_.calendar_us() + (step.coin() ? seconds : -seconds) * 1'000'000;
  }
  std::int64_t steady_us() const override { return right_.steady_us(); }

  World& world_;
  const std::uint64_t seed_;
  SimHostClock right_;
  std::uint64_t checks_ = 0;
};

}  // namespace annulus::sim
