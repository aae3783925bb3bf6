#include "tests/sim/worker_turns.h"

#include <algorithm>
#include <utility>

namespace annulus::sim {
namespace {

// A worker that waits for another one asks for turn after turn, which would take most of a run's
// time. Its pauses grow between these bounds. Any work on its node wakes it at once.
constexpr Nanos kWaitingPauseMin = kMicrosecond;
constexpr Nanos kWaitingPauseMax = 256 * kMicrosecond;

}  // namespace

WorkerTurns::WorkerTurns(World& world, dataplane::Stage& worker, std::optional<Copies> copies,
                         Rng rng)
    : world_(world),
      worker_(worker),
      copies_(std::move(copies)),
      rng_(rng),
      busy_max_(kMicrosecond << rng_.below(12)) {}

dataplane::PollResult WorkerTurns::poll(Nanos now, std::uint32_t budget) {
  const Nanos busy = busy_until_ - world_.now();  // the node's own clock may be wrong
  if (busy > 0) return {0, now + busy};
  dataplane::PollResult result =
      copies_ ? poll_first(*copies_, now, budget) : worker_.poll(now, budget);
  if (!copies_ && result.work != 0 && rng_.coin()) {
    busy_until_ = world_.now() + rng_.between(0, busy_max_);
  }
  const bool waits = result.work == 0 && result.deadline <= now;
  pause_ = waits ? std::clamp(pause_ + pause_ / 2, kWaitingPauseMin, kWaitingPauseMax) : 0;
  if (waits) result.deadline = now + pause_;
  return result;
}

/// It is slow while it copies, as with a large state, so that commands arrive in between.
dataplane::PollResult WorkerTurns::poll_first(Copies& copies, Nanos now, std::uint32_t budget) {
  using ForPeer = consensus::StateExchange::Phase;
  using ForDisk = consensus::PartExchange::Phase;
  consensus::StateExchange& exchange = copies.exchange;
  const bool copies_for_peer = exchange.phase() == ForPeer::kCopying;
  const bool copies_for_disk = exchange.parts().phase() == ForDisk::kWanted;
  const dataplane::PollResult result = worker_.poll(now, budget);
  if (copies_for_peer && exchange.phase() == ForPeer::kCopied) copies.on_copied(exchange);
  if (copies_for_disk && exchange.parts().phase() == ForDisk::kCopied) {
    copies.on_copied(exchange.parts());
  }
  if (copies_for_peer || copies_for_disk) {
    busy_until_ = world_.now() + rng_.between(1, 50) * kMicrosecond;
  }
  return result;
}

}  // namespace annulus::sim
