// Gauges of the order as a node knows it. Its stage refreshes them every kOrderFiguresEvery.
#pragma once

#include <cstdint>

#include "dataplane/clock.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class OrderFigure : std::uint8_t {
  kCoordinator,        // the id of who was heard lately; 0: nobody
  kCoordinates,        // 1: this node does
  kDecidedInstance,    // all up to here are decided
  kDeliveredInstance,  // of a replica: and with its worker
  kRecovering,         // of a replica, 1: it fetches a state, or has yet to write that to its disk
  kFloorInstance,      // of an acceptor: its log is trimmed below
  kLogFreeBytes,       // of its log
  kLogFullPercent,
  kFloorHeldBy,        // the id of the replica that the log is kept for; 0: none
  kLogStalledSeconds,  // see LogStall::duration()
  kRoute,              // of an acceptor: the way of the votes for the last decided instance
  kClockAheadMs,       // of an acceptor: how far its calendar clock is from the cluster's time
  kClockBehindMs,
  kClockSkewSeconds,  // the same distance if it is beyond the tolerance, and otherwise 0
  kFallingBehind,     // of a replica, 1: see CatchUp::is_losing()
  kBackupAgeMs,       // of an acceptor: see BackupWitness
  kBackupGaps,
  kBackupFailures,
  kCount,
};
using OrderFigures = dataplane::Counters<OrderFigure>;
/// Each digit of kRoute in this base is an acceptor's index plus 1. The coordinator comes last.
constexpr std::uint64_t kRouteFigureBase = 16;
constexpr Nanos kOrderFiguresEvery = 10 * kMillisecond;

}  // namespace annulus::consensus
