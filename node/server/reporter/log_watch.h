// Tells from a series of readings whether an acceptor's log stays full, and whether its disk is
// slow. StatusReporter owns it.
#pragma once

#include <chrono>
#include <cstdint>

#include "consensus/acceptor/log.h"
#include "dataplane/counters.h"
#include "node/server/health/slow_disk_watch.h"
#include "node/server/reporter/change_watch.h"
#include "node/server/status/node_snapshot.h"

namespace annulus::tools {

class LogWatch {
 public:
  using Clock = std::chrono::steady_clock;

  /// Under load a log may be full for a moment, until the replicas' next checkpoints are written.
  static constexpr std::chrono::seconds kFullForTooLong{1};

  /// `write_times` outlives the watch. It is null if the node has no log.
  LogWatch(const dataplane::Histogram* write_times, std::uint32_t batch_bytes_max)
      : write_times_(write_times),
        needed_bytes_(consensus::log_reserve(batch_bytes_max) +
                      consensus::log_cost(batch_bytes_max)) {}

  NodeSnapshot::LogTrend note(const NodeFigures& figures, Clock::time_point now) {
    if (write_times_ != nullptr && now >= read_write_times_at_) {
      read_write_times_at_ = now + std::chrono::seconds(1);
      slow_disk_.note(write_times_->snapshot());
    }
    // Both figures are 0 without a log, and until the acceptor has published them.
    const bool is_full = figures.log.full_percent != 0 && figures.log.free_bytes < needed_bytes_;
    // While the disk hangs, the operator must hear of that, and not of the log's space.
    full_.note(is_full && !figures.disk_hangs() ? 1 : 0, now);
    const bool stays_full = full_.has_been_set_for(kFullForTooLong, now);
    CHECK(!stays_full || !figures.disk_hangs());
    return {stays_full, slow_write_ms()};
  }

  std::uint64_t slow_write_ms() const { return slow_disk_.slow_write_ms(); }

 private:
  const dataplane::Histogram* const write_times_;
  const std::uint64_t needed_bytes_;  // With less free space, the log takes no further batch.
  Clock::time_point read_write_times_at_;
  SlowDiskWatch slow_disk_;
  ChangeWatch full_;
};

}  // namespace annulus::tools
