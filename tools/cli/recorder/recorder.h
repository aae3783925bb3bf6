// `annulus backup --continuous`: records a cluster's log until a signal stops it, while a second
// thread takes the full backups and removes what has expired. After any failure it starts again
// from what the directory holds, just as after a crash.
#pragma once

#include <cstdint>

#include "tools/cli/backup/backup_run.h"

namespace annulus::tools {

struct RecorderSchedule {
  std::int64_t keep_seconds = std::int64_t{7} * 86'400;
  std::int64_t full_every_seconds = 86'400;
};

/// Fails only for a mistake that waiting cannot correct. If a full backup is under way at the end,
/// it exits the process instead of returning.
Status record_continuously(const BackupArguments& arguments, const RecorderSchedule& schedule);

}  // namespace annulus::tools
