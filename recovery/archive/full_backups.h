// Adds full backups to a continuous backup, and removes what has expired. Only the process that has
// its ArchiveWriter calls these, on one thread at a time. They block.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "dataplane/result.h"

namespace annulus::recovery {

/// Writes an ordinary backup into a new directory, and returns FullBackup::time_us.
using TakeBackup = std::function<Result<std::int64_t>(const std::string& directory)>;

/// The backup appears in one step once it is complete. A failed one leaves nothing behind.
Status add_full_backup(const std::string& directory, const TakeBackup& take);

/// Removes what no moment from `oldest_us` to `now_us` needs. It leaves at least `fulls_min` full
/// backups, so that a clock that jumps ahead does not erase the history. It does nothing while an
/// Archive is open.
Status remove_expired(const std::string& directory, std::int64_t oldest_us, std::int64_t now_us,
                      std::size_t fulls_min);

}  // namespace annulus::recovery
