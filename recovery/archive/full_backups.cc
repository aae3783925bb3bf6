#include "recovery/archive/full_backups.h"

#include <sys/file.h>

#include <filesystem>
#include <fstream>

#include "recovery/archive/archive.h"
#include "recovery/backup/backup.h"
#include "recovery/directory.h"

namespace annulus::recovery {
namespace {

/// A full backup has this name while it is being written or removed.
constexpr const char* kIncompleteName = "/incomplete";

Status remove_path(const std::string& path) {
  std::error_code failure;
  std::filesystem::remove_all(path, failure);
  if (failure) return Error{path + ": cannot be removed: " + failure.message()};
  return {};
}

Status rename_durably(const std::string& from, const std::filesystem::path& to) {
  std::error_code failure;
  std::filesystem::rename(from, to, failure);
  if (failure) return Error{from + ": cannot be renamed: " + failure.message()};
  return sync_directory(to.parent_path());
}

Status store_log_number(const std::string& directory, const std::string& full_directory) {
  const auto listing = ArchiveListing::read(directory);
  if (!listing) return listing.error();
  if (listing->logs.empty())
    return Error{directory + kLogFolder + ": all of its files are missing"};
  const std::string path =
      full_directory + "/" + kLogNumberPrefix + std::to_string(listing->logs.back().number);
  if (!std::ofstream(path)) return Error{path + ": cannot be created; the disk needs free space"};
  return sync_directory(full_directory);
}

}  // namespace

Status add_full_backup(const std::string& directory, const TakeBackup& take) {
  const std::string incomplete = directory + kFullFolder + kIncompleteName;
  if (Status removed = remove_path(incomplete); !removed) return removed;
  const Result<std::int64_t> time_us = take(incomplete);
  Status taken = time_us ? store_log_number(directory, incomplete) : time_us.error();
  if (taken) {
    return rename_durably(incomplete, directory + kFullFolder + "/" + std::to_string(*time_us));
  }
  static_cast<void>(remove_path(incomplete));  // The next call reports it if this fails.
  return taken;
}

Status remove_expired(const std::string& directory, std::int64_t oldest_us, std::int64_t now_us,
                      std::size_t fulls_min) {
  const dataplane::Descriptor lock = open_backup_directory(directory + kFullFolder);
  if (flock(lock.get(), LOCK_EX | LOCK_NB) != 0) return {};
  const std::string incomplete = directory + kFullFolder + kIncompleteName;
  if (Status removed = remove_path(incomplete); !removed) return removed;
  auto listing = ArchiveListing::read(directory);
  if (!listing) return listing.error();
  // A backup that a wrong clock has dated in the future is at least as old as the next one.
  std::int64_t next_us = now_us;
  for (auto full = listing->fulls.rbegin(); full != listing->fulls.rend(); ++full) {
    if (full->time_us > now_us) full->time_us = next_us;
    next_us = full->time_us;
  }
  std::span<const FullBackup> fulls = listing->fulls;
  for (; fulls.size() > 1 && fulls.size() > fulls_min && fulls[1].time_us <= oldest_us;
       fulls = fulls.subspan(1)) {
    if (Status renamed = rename_durably(fulls[0].directory, incomplete); !renamed) return renamed;
    if (Status removed = remove_path(incomplete); !removed) return removed;
  }
  // The log before a recent backup may belong to an earlier one that can still be repaired.
  if (fulls.empty() || fulls[0].time_us > oldest_us) return {};
  // Two files stay, because the last one may not have a durable record yet.
  for (std::span<const LogFileName> logs = listing->logs;
       logs.size() > 2 && logs[1].first <= fulls[0].manifest.instance + 1; logs = logs.subspan(1)) {
    if (Status removed = remove_path(directory + kLogFolder + "/" + logs[0].text()); !removed) {
      return removed;
    }
  }
  return {};
}

}  // namespace annulus::recovery
