// How much of the order acceptors with logs keep.
//
// A replica holds what the newest checkpoint on its own disk contains. Of those that execute the
// same partitions, and so can give each other their state, the second-highest that is held counts:
// two can always go on from their disks and the log, and help whoever is below. Where there is one,
// its own counts. The lowest of all that decides. Where fewer than two that run are at the floor,
// the others write their state at once, and the last one is not taken out before.
//
// A replica that is gone, or cannot write, would have the log kept until it is full, and nobody
// could write any more. So once the log is half full, the coordinator retires it, by a change of
// members: it counts no more, until it has on its disk what was ordered since. It comes back with
// the state of another one. The last that has a state is never retired. While a replica fetches
// a state, the log is kept for it too (loading_replicas.h).
#pragma once

#include <algorithm>
#include <span>

#include "consensus/learner/learner_progress.h"
#include "consensus/ring.h"
#include "dataplane/defect.h"

namespace annulus::consensus {

/// Whether what a replica has on its disk counts; `below`: one past that.
inline bool counts(const LearnerMember& learner, Instance below) {
  return learner.id != kNoNode && (learner.retired == Instance{} || below > learner.retired);
}

/// Instances below are needed by no replica. `held` is by learner: one past what each holds.
inline Instance trim_point(const Configuration& configuration,
                           std::span<const LearnerProgress> held) {
  const auto& learners = configuration.learners;
  Instance floor{~std::uint64_t{0}};
  for (const LearnerMember& one : learners) {
    if (one.id == kNoNode) continue;
    Instance highest = kFirstInstance;
    Instance second = kFirstInstance;
    std::uint32_t replicas = 0;
    for (std::size_t i = 0; i < learners.size(); ++i) {
      const Instance below = held[i].known() ? held[i].below() : kFirstInstance;
      if (learners[i].side() != one.side() || !counts(learners[i], below)) continue;
      ++replicas;
      second = std::max(second, std::min(highest, below));
      highest = std::max(highest, below);
    }
    floor = std::min(floor, replicas == 1 || DEFECT(kFloorOfHighest) ? highest : second);
  }
  return floor == Instance{~std::uint64_t{0}} ? kFirstInstance : floor;
}

}  // namespace annulus::consensus
