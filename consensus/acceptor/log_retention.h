// Decides how far an acceptor may trim its log, and asks replicas for the checkpoints that allow
// it.
//
// Replicas with the same partitions can give each other their state. In each such group the
// second-newest checkpoint counts, or the only one: two replicas can then restart from their disks
// and the log, and help the rest. The oldest of these over all groups is the trim point. If fewer
// than two running replicas reach it, the others write a checkpoint at once, and the last one that
// reaches it is not removed until they have.
//
// A replica that is gone or cannot write would let the log fill up. Once the log is half full, the
// coordinator retires it by a change of members. It then counts again only with a later checkpoint,
// for which it fetches another replica's state. The last replica with a state is never retired.
//
// A replica that is loading a state would have to start over if its next value were trimmed, and
// under a steady load it would never finish. So the log is kept for it as long as it reports, or,
// once the log is 70 % full, as long as it makes progress.
//
// The order does not always wait for a replica (credit.h), so the log is kept in the same way for
// one that lags. A fuller log slows the order (log_pace.h). So from 60 % on, it is not kept for a
// replica that says that it is losing, provided that two others of its group are current.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "consensus/acceptor/instance_window.h"
#include "consensus/effects.h"
#include "consensus/learner/learner_progress.h"
#include "consensus/ring.h"

namespace annulus::consensus {

/// Whether a replica's checkpoint of the instances before `below` counts for the trim point.
inline bool counts(const LearnerMember& learner, Instance below) {
  return learner.id != kNoNode && (learner.retired == Instance{} || below > learner.retired);
}

/// No replica needs the instances below the result. `held` has each learner's checkpoint.
Instance trim_point(const Configuration& configuration, std::span<const LearnerProgress> held);

class LogRetention {
 public:
  LogRetention(const Configuration& configuration, const InstanceWindow& window)
      : configuration_(configuration), window_(window) {}

  /// A replica has the outcome of every instance before `below` on its disk.
  void on_held(std::uint32_t learner, std::uint64_t epoch, Instance below, Nanos now) {
    held_[learner].tell(epoch, below, now);
  }
  /// Takes the fields of a LearnerStatus.
  void on_report(std::uint32_t learner, Instance delivered_below, bool lacks_state, Nanos now,
                 bool is_losing = false);
  void forget_learner(std::uint32_t learner) {
    held_[learner] = {};
    reports_[learner] = {};
  }
  /// Asks those replicas for a checkpoint whose turn it is with a log that is `full` percent full.
  /// A replica that is retired, or whose partitions move, is asked in any case. So is one below the
  /// trim point, unless two others of its group run and could restart from their disks.
  void request_checkpoints(std::uint32_t full, Nanos now, Effects& effects);

  /// The log may be trimmed below the result.
  Instance trim_limit(Nanos now) const;
  /// One past the last instance in the replica's checkpoint.
  Instance held_below(std::uint32_t learner) const { return held_[learner].below(); }
  /// Whether the log has all that follows the replica's checkpoint, and is kept for it.
  bool can_restart(std::uint32_t learner) const;
  /// The replica whose next checkpoint the trim point waits for, or kNoNode.
  NodeId blocking_replica() const;

 private:
  struct Report {
    Instance below{};  // 0 if the replica has not reported
    bool lacks_state = false;
    bool lags = false;
    bool is_losing = false;
    Nanos heard_at = 0;
    Nanos moved_at = 0;
  };

  bool has_two_current_peers(std::uint32_t learner, Nanos now) const;
  Instance needed_for_catching_up(Nanos now) const;

  const Configuration& configuration_;
  const InstanceWindow& window_;
  std::array<LearnerProgress, kLearnersMax> held_{};
  std::array<Report, kLearnersMax> reports_{};
  std::uint32_t full_ = 0;  // percent of the log, as of the last request
  Nanos request_at_ = 0;
};

}  // namespace annulus::consensus
