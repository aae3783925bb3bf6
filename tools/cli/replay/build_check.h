// Keeps a replay from executing the commands of a program's own services that another build has
// executed (node/assembly/backup_build.h). The Replay owns it.
#pragma once

#include <cstdint>
#include <vector>

#include "node/config.h"
#include "recovery/archive/archive.h"
#include "recovery/loader/replay_guard.h"
#include "tools/cli/replay/build_history.h"

namespace annulus::tools {

class BuildCheck {
 public:
  /// The cluster outlives it.
  BuildCheck(const ClusterConfig& cluster, const BuildHistory& history);

  /// Fails if this build must not load the full backup from which the replay is going to begin.
  Status begin_at(const recovery::FullBackup& full);
  /// Fails if it must not execute this value.
  Status admit(const consensus::Delivery& delivery);

 private:
  struct CheckedPeriod {
    BuildHistory::Period period;
    std::vector<std::uint8_t> edited_services;
  };

  Status expect_unused(const std::vector<std::uint8_t>& services,
                       const consensus::Delivery& delivery);

  const ClusterConfig& cluster_;
  std::vector<CheckedPeriod> periods_;
  /// The builds of the full backup stand for the instances of which the history says nothing.
  std::vector<std::uint8_t> edited_since_full_;
  recovery::ReplayGuard scanner_{recovery::ReplayGuard::Options{}};
};

}  // namespace annulus::tools
