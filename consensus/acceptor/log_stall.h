// Notices that an acceptor's log has stopped completing writes, as when an fsync never returns.
// The acceptor's node owns it, and updates it in every turn.
#pragma once

#include <cstdint>
#include <utility>

#include "consensus/acceptor/log.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

class LogStall {
 public:
  struct Observation {
    std::uint64_t durable = 0;  // as in LogProgress
    bool has_pending_writes = false;
    /// A majority has decided something that this log has not stored yet.
    bool is_overtaken = false;
  };

  void update(const Observation& log, Nanos now) {
    const bool has_moved = std::exchange(durable_, log.durable) != log.durable;
    if (has_moved || !log.has_pending_writes) moved_at_ = now;
    if (has_moved || !log.is_overtaken) level_at_ = now;
    now_ = now;
  }

  /// Whether the acceptor must leave the coordinator's role to another one. A coordinator cannot
  /// propose more than its own log takes, but its heartbeats would prevent an election. Time counts
  /// only while other logs are ahead, because an election does not help if all disks are slow.
  /// `quorum_time` is how long a majority takes for a write, or 0 if that is unknown.
  bool must_yield(Nanos quorum_time) const {
    return now_ - level_at_ >= kYieldAfter + kFlushesPerPromiseMax * quorum_time;
  }
  /// For how long no write has completed, or 0 if that is too short to tell the operator.
  Nanos duration() const { return now_ - moved_at_ >= kReportAfter ? now_ - moved_at_ : 0; }

 private:
  static constexpr Nanos kYieldAfter = 500 * kMillisecond;
  static constexpr Nanos kReportAfter = 3 * kSecond;

  std::uint64_t durable_ = ~std::uint64_t{0};  // The first update counts as progress.
  Nanos moved_at_ = 0;
  Nanos level_at_ = 0;
  Nanos now_ = 0;
};

}  // namespace annulus::consensus
