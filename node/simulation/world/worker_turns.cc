#include "node/simulation/world/worker_turns.h"

#include <algorithm>

namespace annulus::sim {
namespace {

// A worker that waits for another one asks for turn after turn, which would take most of a run's
// time. Its pauses grow between these bounds. Any work on its node wakes it at once.
constexpr Nanos kWaitingPauseMin = kMicrosecond;
constexpr Nanos kWaitingPauseMax = 256 * kMicrosecond;

}  // namespace

WorkerTurns::WorkerTurns(World& world, dataplane::Stage& worker, bool is_first, Rng rng)
    : world_(world),
      worker_(worker),
      is_first_(is_first),
      rng_(rng),
      busy_max_(kMicrosecond << rng_.below(12)) {}

dataplane::PollResult WorkerTurns::poll(Nanos now, std::uint32_t budget) {
  const Nanos busy = busy_until_ - world_.now();  // the node's own clock may be wrong
  if (busy > 0) return {0, now + busy};
  dataplane::PollResult result = worker_.poll(now, budget);
  if (!is_first_ && result.work != 0 && rng_.coin()) {
    busy_until_ = world_.now() + rng_.between(0, busy_max_);
  }
  const bool waits = result.work == 0 && result.deadline <= now;
  pause_ = waits ? std::clamp(pause_ + pause_ / 2, kWaitingPauseMin, kWaitingPauseMax) : 0;
  if (waits) result.deadline = now + pause_;
  return result;
}

}  // namespace annulus::sim
