// Tells from a series of readings how a replica's recovery proceeds: whether its state arrives, how
// long that will take, and whether it has replayed the log since. StatusReporter owns it.
#pragma once

#include <chrono>
#include <cstdint>

#include "node/server/reporter/change_watch.h"
#include "node/server/reporter/load_estimate.h"
#include "node/server/reporter/replay_watch.h"
#include "node/server/status/node_snapshot.h"

namespace annulus::tools {

class RecoveryWatch {
 public:
  using Clock = std::chrono::steady_clock;

  /// A replica that lacks its state asks all the others within this time.
  static constexpr std::chrono::seconds kStateArrivesWithin{5};

  NodeSnapshot::RecoveryTrend note(const NodeFigures& figures, Clock::time_point now) {
    const NodeFigures::Transfer& transfer = figures.transfer;
    lacks_state_.note(figures.lacks_state() ? 1 : 0, now);
    received_.note(transfer.chunks_received + transfer.bytes_from_disk, now);
    load_.note(transfer.bytes_loaded, transfer.bytes_to_load, now);
    if (figures.order.coordinator != consensus::kNoNode) {
      replay_.note({.decided = figures.order.decided,
                    .delivered = figures.order.delivered,
                    .executed = figures.execution.instance,
                    .deliveries_waiting = figures.execution.deliveries_waiting});
    }
    const bool gets_nothing = lacks_state_.has_been_set_for(kStateArrivesWithin, now) &&
                              !received_.has_changed_within(kStateArrivesWithin, now);
    CHECK(!gets_nothing || figures.lacks_state());
    return {gets_nothing, replay_.is_done(), seconds_left(), load_.text()};
  }

  std::uint64_t seconds_left() const { return load_.seconds_left(); }

 private:
  ChangeWatch lacks_state_;
  ChangeWatch received_;  // It changes whenever a part of the state comes from a peer or the disk.
  LoadEstimate load_;
  ReplayWatch replay_;
};

}  // namespace annulus::tools
