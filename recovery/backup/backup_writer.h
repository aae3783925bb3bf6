// Writes a backup into a directory that may hold an earlier one, whose extents it uses again. It
// only adds files until it replaces the manifest in one step, so the directory holds a whole backup
// at every moment. `annulus backup` owns it. All calls block.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <tuple>
#include <vector>

#include "recovery/backup/backup.h"

namespace annulus::recovery {

class BackupWriter {
 public:
  /// Creates and locks the directory, and removes what an interrupted backup has left. Fails if the
  /// directory holds anything else than a backup.
  static Result<std::unique_ptr<BackupWriter>> open(const std::string& directory);
  BackupWriter(const BackupWriter&) = delete;
  BackupWriter& operator=(const BackupWriter&) = delete;
  /// Removes the files that the manifest does not list.
  ~BackupWriter() { remove_unlisted_files(); }

  /// The backup that the directory holds.
  const std::optional<Manifest>& manifest() const { return manifest_; }
  /// Makes the extents in the intact files of that backup known to has(). Returns what is wrong
  /// with the other files. The bytes reported to `progress` add up to Manifest::bytes().
  std::vector<std::string> reuse_earlier(const BackupProgress& progress);

  /// Whether an extent with the same name and content is there, wherever it lay in its store.
  bool has(const Extent& extent) const { return offsets_.contains(key_of(extent)); }
  /// `stored` is the extent's hash and its verified bytes.
  Status add(const Extent& extent, std::span<const std::byte> stored);
  /// Makes the new backup durable, in the place of the earlier one. There is a root for each group
  /// of the manifest, and has() is true of all their extents. It fills in the files.
  Status commit(Manifest manifest, std::vector<GroupRoot> roots);

 private:
  using ExtentKey = std::tuple<std::uint64_t, std::uint64_t, std::uint32_t, std::uint32_t>;
  static ExtentKey key_of(const Extent& extent) {
    return {extent.hash, extent.cut, extent.unit, extent.bytes};
  }

  BackupWriter(std::string directory, dataplane::Descriptor lock, std::optional<Manifest> manifest);
  Status begin_file();
  Status end_file();
  Status compact(const std::vector<GroupRoot>& roots);
  Status replace_manifest(const Manifest& manifest);
  void remove_unlisted_files() const;

  const std::string directory_;
  const dataplane::Descriptor lock_;
  std::optional<Manifest> manifest_;
  const std::uint32_t first_number_;  // of the files that it writes
  std::uint32_t number_next_;
  std::optional<FileAppender> appender_;        // of the file before number_next_
  std::map<std::uint32_t, BackupFile> files_;   // that are complete and intact
  std::map<ExtentKey, std::uint64_t> offsets_;  // see backup_offset()
};

}  // namespace annulus::recovery
