// The directory of a continuous backup, open for reading. `full/` has ordinary backups, and `log/`
// the decided values between them (archive_log.h). The recorder may run meanwhile, but it removes
// nothing while an Archive exists. All calls block.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/udp/udp_socket.h"
#include "recovery/archive/archive_log.h"
#include "recovery/backup/manifest.h"

namespace annulus::recovery {

constexpr const char* kFullFolder = "/full";
constexpr const char* kLogFolder = "/log";
/// A full backup has an empty file with this prefix, followed by FullBackup::log_number.
constexpr const char* kLogNumberPrefix = "log-";

/// A *history* is what was recorded since a directory was empty. A copy can collect several, so
/// each numbers its log files from a random start, and numbers that are far apart tell them apart.
std::uint64_t random_first_log_number();

struct FullBackup {
  std::string directory;  // for Backup::open()
  Manifest manifest;
  std::int64_t time_us = 0;      // Its instance was decided by then. The directory has this name.
  std::uint64_t log_number = 0;  // of a log file of its history
};

/// The files of one history.
struct ArchiveListing {
  /// Reads the names and manifests, and takes no lock. The histories ascend by their last full
  /// backups, after those that have none. There is at least one, which may be empty.
  static Result<std::vector<ArchiveListing>> read_all(const std::string& directory);
  /// Returns the last of them.
  static Result<ArchiveListing> read(const std::string& directory);
  std::uint32_t gaps() const;

  std::vector<FullBackup> fulls;    // by ascending instance
  std::vector<std::string> damage;  // names the bad file of each full backup that is left out
  std::vector<LogFileName> logs;    // by ascending number
  /// Whether the files lead from the newest full backup to the end of the log without a gap.
  bool is_end_restorable = false;
};

class Archive {
 public:
  /// Whether the directory looks like that of a continuous backup.
  static bool is_at(const std::string& directory);
  /// Returns each history that has a full backup, the newest last. Fails if there is none.
  static Result<std::vector<Archive>> open(const std::string& directory);

  const std::string& directory() const { return directory_; }
  const ArchiveListing& listing() const { return listing_; }
  /// To continue a full backup, pass the instance after that of its manifest.
  LogCursor read_from(consensus::Instance first) const {
    return {directory_ + kLogFolder, listing_.logs, first};
  }

 private:
  Archive(std::string directory, std::shared_ptr<dataplane::Descriptor> lock,
          ArchiveListing listing)
      : directory_(std::move(directory)), lock_(std::move(lock)), listing_(std::move(listing)) {}

  std::string directory_;
  std::shared_ptr<dataplane::Descriptor> lock_;
  ArchiveListing listing_;
};

}  // namespace annulus::recovery
