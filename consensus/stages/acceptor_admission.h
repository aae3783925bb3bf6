// Decides whether an acceptor node may take part in the cluster. Its data must belong to the
// cluster's founding (T27) and history (T23), and it must support the cluster's feature level.
// Otherwise it stops the node for good, and tells the operator why. The acceptor's stage owns it.
#pragma once

#include <atomic>
#include <string>

#include "consensus/stages/acceptor_seat.h"
#include "consensus/stages/level_raise.h"
#include "consensus/stages/node_reporting.h"
#include "consensus/verification/history_witness.h"
#include "consensus/wire/founding_filter.h"

namespace annulus::consensus {

class AcceptorAdmission {
 public:
  /// All arguments outlive it. `log` may be null.
  AcceptorAdmission(const Configuration& configuration, const PortIdentity& identity,
                    const AcceptorSeat& seat, Acceptor& acceptor, Coordinator& coordinator,
                    AcceptorLog* log, const ReportError& report);

  /// Whether the node has stopped. Any thread may call it.
  bool failed() const { return failed_.load(std::memory_order_relaxed); }
  /// Stops the node without a report, when its log has failed.
  void fail() { failed_.store(true, std::memory_order_relaxed); }

  /// Learns the founding of the node's data. Call it at the start and with each new configuration.
  void note_founding();
  /// Stops the node and returns false if most acceptors run another founding.
  bool check_founding();
  /// Compares the log's history with those of the others. Returns whether it is confirmed, and
  /// stops the node if it is refused. It needs room for kHistoryFramesMax frames.
  bool check_history(Nanos now, Effects& effects);
  static constexpr std::uint32_t kHistoryFramesMax =
      HistoryWitness::kFramesPerTickMax * kAcceptorsMax;
  /// Stops the node and returns false unless it can run the feature level of `members`.
  bool check_level(const Configuration& members);
  /// Whether the cluster has data at a feature level that is too old to be served.
  bool has_old_level() const {
    return !intake_.has_least_versions() &&
           (configuration_.epoch > 1 || window_.chosen_below() > kFirstInstance);
  }
  /// Polls the LevelRaise, and stops the node if a member runs a release that forbids the raise.
  void raise_level(bool is_due, Nanos now, Effects& effects);

  auto& founding(this auto& admission) { return admission.founding_; }
  auto& history(this auto& admission) { return admission.history_; }
  LevelRaise& level_raise() { return level_raise_; }

 private:
  void stop(const std::string& reason);

  const Configuration& configuration_;
  const PortIdentity& identity_;
  const AcceptorSeat& seat_;
  const InstanceWindow& window_;
  const Intake& intake_;
  const ReportError& report_;
  FoundingFilter founding_{configuration_};
  HistoryWitness history_;
  LevelRaise level_raise_;
  std::atomic<bool> failed_{false};  // It only ever becomes true, and publishes no other data.
};

}  // namespace annulus::consensus
