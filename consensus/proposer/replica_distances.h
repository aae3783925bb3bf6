// Tells which replicas are far from a client, such as those of a second site. A replica's distance
// is the shortest of its recent delays, because a stall or a queue only ever adds to a delay. Pure.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <utility>

#include "consensus/wire/messages.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

class ReplicaDistances {
 public:
  /// A replica needs so many slow answers in a row to become far. One quick answer makes it near.
  static constexpr std::uint32_t kSamples = 8;

  /// The replica has answered a request that was sent at `sent_at`.
  void record(std::uint16_t replica, Nanos sent_at, Nanos now) {
    Replica& state = replicas_[replica];
    state.distance = std::min(state.distance, now - sent_at);
    state.open = std::min(state.open, now - sent_at);
    // Requests that were out together are late for one reason, which counts once.
    if (sent_at < state.sampled_at) return;
    state.sampled_at = now;
    if (++state.samples % kSamples == 0) state.distance = std::exchange(state.open, kNever);
  }
  /// It is 0 until the replica has answered kSamples times.
  Nanos of(std::uint16_t replica) const { return replicas_[replica].distance; }
  /// A replica is far if its distance is above this. Differences within one site stay below it.
  static Nanos near_limit(Nanos least) { return least + std::max(least, kMillisecond); }

 private:
  struct Replica {
    Nanos distance = 0;
    Nanos open = kNever;  // the shortest delay since `distance` was last replaced
    Nanos sampled_at = 0;
    std::uint32_t samples = 0;
  };

  std::array<Replica, kLearnersMax> replicas_{};
};

}  // namespace annulus::consensus
