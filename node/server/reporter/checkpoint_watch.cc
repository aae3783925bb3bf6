#include "node/server/reporter/checkpoint_watch.h"

#include <algorithm>
#include <filesystem>

#include "dataplane/result.h"

namespace annulus::tools {

NodeSnapshot::CheckpointTrend CheckpointWatch::note(const NodeFigures::Checkpoints& figures,
                                                    Clock::time_point now) {
  // A node that starts again gets new counters, and a new watch with them.
  CHECK(figures.written >= previous_.written && figures.failed >= previous_.failed);
  // If both have happened since the last reading, the failure came last, because the replica
  // pauses after a failure.
  if (figures.written != previous_.written) cannot_write_ = false;
  if (figures.failed != previous_.failed) cannot_write_ = true;
  if (figures.instance != previous_.instance) {
    // The first checkpoint may be from before the start.
    written_at_ = previous_.instance == 0 ? file_time_or(now) : now;
  }
  previous_ = figures;
  return {cannot_write_, age_seconds(now)};
}

std::uint64_t CheckpointWatch::age_seconds(Clock::time_point now) const {
  if (previous_.instance == 0) return 0;
  const auto age = std::chrono::duration_cast<std::chrono::seconds>(now - written_at_);
  // The calendar clock may have been set back.
  return static_cast<std::uint64_t>(std::max<std::int64_t>(age.count(), 0));
}

CheckpointWatch::Clock::time_point CheckpointWatch::file_time_or(
    Clock::time_point otherwise) const {
  std::error_code failure;
  const auto written = std::filesystem::last_write_time(path_, failure);
  if (failure) return otherwise;
  return std::chrono::time_point_cast<Clock::duration>(std::chrono::file_clock::to_sys(written));
}

}  // namespace annulus::tools
