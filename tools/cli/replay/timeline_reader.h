// Reads the times and ticks of a continuous backup's log into a Timeline, without executing it.
// `backup verify`, `extract` and `find` all go by that timeline. All calls block.
#pragma once

#include <span>

#include "tools/cli/replay/timeline.h"

namespace annulus::tools {

/// It reads the part of the log that can have the times from `since_us` to `until_us`. `fulls` are
/// those of the archive's full backups that count.
Timeline read_timeline(const recovery::Archive& archive,
                       std::span<const recovery::FullBackup> fulls, std::int64_t since_us,
                       std::int64_t until_us);

/// Names the files of a history, for a directory that has several.
std::string history_text(const recovery::Archive& archive);

}  // namespace annulus::tools
