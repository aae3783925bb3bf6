// Loads a full backup of a continuous backup, and executes the log that follows it. Its errors say
// which moments can still be restored. `backup extract` and `backup find` use it. All calls block.
#pragma once

#include <chrono>
#include <memory>
#include <optional>

#include "recovery/archive/archive.h"
#include "tools/cli/replay/build_check.h"
#include "tools/cli/replay/moment.h"
#include "tools/cli/replay/replayed_groups.h"

namespace annulus::tools {

class Replay {
 public:
  /// Unless it `accepts_build`, it stops at commands that another build has executed.
  static Result<std::unique_ptr<Replay>> open(recovery::Archive archive, bool accepts_build);

  /// Loads the last intact full backup before the moment, and warns of damaged ones.
  Status load_before(const Moment& moment);
  Status load(const recovery::FullBackup& full);
  /// Executes the next value. Returns false at the moment or at the end of the log.
  Result<bool> step(const Moment& until, ReplayedGroups::Observer* observer = nullptr);
  /// Executes all commands before the moment. Fails if the log ends earlier.
  Status run_to(const Moment& moment);

  const std::vector<recovery::FullBackup>& fulls() const { return archive_.listing().fulls; }
  /// Returns the first full backup beyond instance(), or null.
  const recovery::FullBackup* next_full() const;
  ReplayedGroups& groups() { return groups_; }
  /// The last instance that was loaded or executed, and when it was decided.
  consensus::Instance instance() const { return instance_; }
  std::int64_t time_us() const { return time_us_; }
  /// Says how much was executed, and how fast. The time for loading is not included.
  std::string speed_text() const;

 private:
  using Clock = std::chrono::steady_clock;

  Replay(recovery::Archive archive, ClusterConfig cluster)
      : archive_(std::move(archive)), groups_(std::move(cluster)) {}
  bool has_reached(const Moment& moment) const;
  Error stopped_by(const std::string& reason, std::int64_t complete_us) const;
  Status check_build(const recovery::FullBackup& full) {
    return build_check_ ? build_check_->begin_at(full) : Status();
  }
  void count_batch();

  const recovery::Archive archive_;
  ReplayedGroups groups_;
  std::optional<BuildCheck> build_check_;
  std::optional<recovery::LogCursor> cursor_;
  RecordedBatch batch_;
  consensus::Instance instance_{};
  std::int64_t time_us_ = 0;

  std::uint64_t commands_ = 0;
  std::uint64_t bytes_ = 0;
  std::int64_t recorded_us_ = 0;  // how long the cluster took for them
  Clock::duration spent_{};
  Clock::time_point counted_at_;
};

}  // namespace annulus::tools
