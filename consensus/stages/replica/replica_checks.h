// Decides whether a replica may answer, and whether it must stop. It checks the replica's history
// against the acceptors', its state against the other replicas', and its versions against the
// cluster's. A replica that has stopped never resumes. The replica's network stage owns it.
#pragma once

#include <atomic>
#include <string>

#include "consensus/stages/replica/replica_context.h"
#include "consensus/verification/history_check.h"
#include "consensus/verification/state_comparison.h"

namespace annulus::consensus {

class ReplicaChecks {
 public:
  /// `context` outlives it.
  explicit ReplicaChecks(ReplicaContext& context) : context_(context) {}

  /// The acceptors have confirmed its history, no peer disputes its state, and it is no standby.
  bool may_answer() const {
    return history_.confirmed() && !comparison_.is_disputed() && !context_.options.standby;
  }
  bool has_stopped() const { return removed() || refused() || diverged(); }
  /// The members no longer list it, so it sends and executes nothing. Any thread may ask.
  bool removed() const { return removed_.load(std::memory_order_relaxed); }
  /// It holds another history or founding than the acceptors, its state does not fit it, or it
  /// lacks the cluster's versions, and it has stopped. Any thread may ask.
  bool refused() const { return stop_.load(std::memory_order_relaxed) == Stop::kRefused; }
  /// Its state was found to be wrong, and it has stopped. Any thread may ask.
  bool diverged() const { return stop_.load(std::memory_order_relaxed) == Stop::kDiverged; }
  /// Its state differs from a peer's, and no majority has sided with it. Any thread may ask.
  bool disputed() const { return disputed_.load(std::memory_order_relaxed); }
  HistoryCheck& history_check() { return history_; }
  const HistoryCheck& history_check() const { return history_; }

  /// Completes the replica's start. Call it once its stored state has been opened.
  void start();
  /// Takes a kHistoryAnswer, a kStateHash or a kSurvivor.
  void on_frame(const Received& in, Nanos now);
  /// Call it when the context has a newer configuration.
  void on_configuration();
  /// Stops the replica if its worker has found a wrong hash, or versions that it cannot run.
  void check_worker() {
    if (context_.rings.state == nullptr) return;
    if (context_.rings.state->corrupt()) stop_as_corrupt();
    if (const Versions* const lacked = context_.rings.state->unsupported()) expect_support(*lacked);
  }
  /// Stops the replica, and reports `why` as it is.
  void refuse(const std::string& why);
  /// Runs the checks that are due. Returns when to be called again.
  Nanos tick(Nanos now);
  void add_counters(dataplane::Registry& registry, const std::string& node);

 private:
  enum class Stop : std::uint8_t { kNone, kRefused, kDiverged };

  void note_older_data();
  void compare_states(Nanos now);
  void expect_support(const Versions& versions);
  void stop_as_corrupt();
  void stop(Stop reason, const std::string& why);

  ReplicaContext& context_;
  // Nothing is published through these atomics.
  std::atomic<bool> removed_{false};
  std::atomic<Stop> stop_{Stop::kNone};
  std::atomic<bool> disputed_{context_.options.was_disputed};
  HistoryCheck history_{
      context_.configuration, context_.learner.history(),
      context_.options.standby ? HistoryCheck::Role::kStandby : HistoryCheck::Role::kReplica};
  StateComparison comparison_{context_.configuration, context_.self, context_.options.was_disputed};
};

}  // namespace annulus::consensus
