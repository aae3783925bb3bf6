// Tells from a series of readings how old a replica's newest checkpoint is, and whether the last
// attempt to write one has failed. StatusReporter owns it.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>

#include "node/server/status/node_snapshot.h"

namespace annulus::tools {

class CheckpointWatch {
 public:
  /// A checkpoint may be older than the process, so its age is measured by the calendar.
  using Clock = std::chrono::system_clock;

  /// `path` is the file with the replica's checkpoints, which need not exist.
  explicit CheckpointWatch(std::string path) : path_(std::move(path)) {}

  NodeSnapshot::CheckpointTrend note(const NodeFigures::Checkpoints& figures,
                                     Clock::time_point now);

  bool cannot_write() const { return cannot_write_; }
  /// Returns 0 without a checkpoint.
  std::uint64_t age_seconds(Clock::time_point now) const;

 private:
  Clock::time_point file_time_or(Clock::time_point otherwise) const;

  const std::string path_;
  NodeFigures::Checkpoints previous_;
  Clock::time_point written_at_;
  bool cannot_write_ = false;
};

}  // namespace annulus::tools
