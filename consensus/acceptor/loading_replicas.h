// How much of its log an acceptor keeps for replicas that are loading a state from a peer. Their
// disks do not count for the floor (log_retention.h). But a replica whose next value is trimmed has
// to begin its load again, and under a steady load it would never finish. The acceptor owns it.
//
// Rule: the acceptor keeps its log from the replica's next instance on, as long as the replica
// sends reports. It stops doing so for a stalled replica when the log is 70 % full.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "consensus/wire/messages.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

class LoadingReplicas {
 public:
  void on_report(std::uint32_t learner, Instance delivered_below, bool lacks_state, Nanos now) {
    Replica& replica = replicas_[learner];
    const Instance below = lacks_state ? delivered_below : Instance{};
    replica = {below, now, below == replica.below ? replica.moved_at : now};
  }

  /// The first instance that one of them needs and that the log still has. `full` is in percent.
  Instance needed_from(Instance trimmed_below, std::uint32_t full, Nanos now) const {
    Instance needed{~std::uint64_t{0}};
    for (const Replica& replica : replicas_) {
      const Nanos since = full < kFullPercent ? replica.heard_at : replica.moved_at;
      if (replica.below < trimmed_below || now - since >= kPatience) continue;
      needed = std::min(needed, replica.below);
    }
    return needed;
  }

 private:
  static constexpr Nanos kPatience = kSecond;
  static constexpr std::uint32_t kFullPercent = 70;

  struct Replica {
    Instance below{};  // 0 unless it lacks its state
    Nanos heard_at = 0;
    Nanos moved_at = 0;
  };
  std::array<Replica, kLearnersMax> replicas_{};
};

}  // namespace annulus::consensus
