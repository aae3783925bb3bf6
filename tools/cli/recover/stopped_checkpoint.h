// The checkpoint of a replica that is not running. It stays locked while this object exists.
// `annulus cluster recover` examines it, and hands it over to the recovered cluster.
#pragma once

#include <memory>
#include <string>

#include "recovery/disk.h"
#include "tools/cli/recover/recovery_plan.h"

namespace annulus::tools {

class StoppedCheckpoint {
 public:
  /// Verifies every checksum. Fails if the file is in use or cannot be read.
  static Result<StoppedCheckpoint> open(const std::string& path);

  /// The newest state that a replica can start from, if there is one.
  const std::optional<SurvivingCheckpoint>& intact() const { return intact_; }
  /// The state_id() that it was written with.
  std::uint64_t state_id() const { return state_id_; }

  /// Rewrites the heads for the cluster with that state_id() and identity, and without the hash of
  /// the former cluster's order. It may be interrupted and repeated.
  Status hand_over(std::uint64_t state_id, consensus::FoundingId founding);

 private:
  StoppedCheckpoint() = default;

  std::unique_ptr<recovery::Disk> disk_;
  std::optional<SurvivingCheckpoint> intact_;
  std::uint64_t state_id_ = 0;
};

}  // namespace annulus::tools
