// Reads and writes the numbered files of a backup, which never change once they are written. A
// file's checksum is XXH3 of each MiB in turn, seeded with that of the MiB before. All calls block.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <vector>

#include "dataplane/udp/udp_socket.h"
#include "recovery/backup/manifest.h"
#include "recovery/store/store_format.h"

namespace annulus::recovery {

/// Is told how many more bytes have been dealt with.
using BackupProgress = std::function<void(std::uint64_t bytes)>;

std::string backup_file_path(const std::string& directory, std::uint32_t number);

/// Fails unless the file has the size and the checksum that the manifest lists.
Status check_backup_file(const std::string& directory, const BackupFile& file,
                         const BackupProgress& progress);
/// Reads a file that is not longer than `bytes_max`.
Result<std::vector<std::byte>> read_whole_file(const std::string& path, std::uint64_t bytes_max);
/// Returns the extent as it is stored, with its hash in front, and verified.
Result<std::vector<std::byte>> read_backup_extent(const std::string& directory,
                                                  const Extent& extent);

/// Appends to a new file.
class FileAppender {
 public:
  /// Replaces the file if it exists.
  static Result<FileAppender> create(const std::string& path);

  std::uint64_t bytes() const { return bytes_; }
  Status append(std::span<const std::byte> bytes);
  /// Writes what is left, closes the file, and returns its checksum. It is not durable yet.
  Result<std::uint64_t> finish();

 private:
  FileAppender(std::string path, dataplane::Descriptor file)
      : path_(std::move(path)), file_(std::move(file)) {}
  Status write_block();

  std::string path_;
  dataplane::Descriptor file_;
  std::vector<std::byte> block_;
  std::uint64_t bytes_ = 0;
  std::uint64_t checksum_ = 0;
};

Status sync_file(const std::string& path);

}  // namespace annulus::recovery
