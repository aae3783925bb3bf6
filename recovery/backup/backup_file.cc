#include "recovery/backup/backup_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <system_error>

#include "dataplane/hash.h"
#include "recovery/backup/group_root.h"
#include "recovery/file_calls.h"
#include "recovery/private_files.h"

namespace annulus::recovery {
namespace {

constexpr std::size_t kChecksumBlockBytes = 1U << 20U;

Error cannot_write(const std::string& path) {
  const bool is_full = errno == ENOSPC || errno == EDQUOT || errno == EFBIG;
  return Error{path + ": cannot be written: " + std::generic_category().message(errno) +
               (is_full ? "; free some space there, or choose another directory"
                        : "; choose a directory that this user can write to")};
}

Error cannot_read(const std::string& path) {
  return Error{path + ": cannot be read: " + std::generic_category().message(errno)};
}

struct FileToRead {
  dataplane::Descriptor file;
  std::uint64_t bytes = 0;
};

Result<FileToRead> open_for_reading(const std::string& path) {
  // A pipe in the file's place would block without this flag.
  FileToRead opened{dataplane::Descriptor(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK))};
  struct stat about {};
  if (opened.file.get() < 0 || fstat(opened.file.get(), &about) != 0) return cannot_read(path);
  opened.bytes = static_cast<std::uint64_t>(about.st_size);
  return opened;
}

Status read_at(const FileToRead& opened, const std::string& path, std::uint64_t offset,
               std::span<std::byte> into) {
  while (!into.empty()) {
    const ssize_t count = retry_transient([&] {
      return pread(opened.file.get(), into.data(), into.size(), static_cast<off_t>(offset));
    });
    if (count < 0) return cannot_read(path);
    if (count == 0) return Error{path + ": is cut short"};
    into = into.subspan(count);
    offset += count;
  }
  return {};
}

}  // namespace

std::string backup_file_path(const std::string& directory, std::uint32_t number) {
  return directory + "/" + backup_file_name(number);
}

Status check_backup_file(const std::string& directory, const BackupFile& file,
                         const BackupProgress& progress) {
  const std::string path = backup_file_path(directory, file.number);
  const auto opened = open_for_reading(path);
  if (!opened) return opened.error();
  if (opened->bytes != file.bytes) {
    return Error{path + ": has " + std::to_string(opened->bytes) + " bytes instead of " +
                 std::to_string(file.bytes)};
  }
  std::vector<std::byte> block;
  std::uint64_t checksum = 0;
  for (std::uint64_t offset = 0; offset < file.bytes; offset += block.size()) {
    block.resize(std::min(kChecksumBlockBytes, file.bytes - offset));
    if (Status read = read_at(*opened, path, offset, block); !read) return read;
    checksum = dataplane::hash_bytes(block, checksum);
    progress(block.size());
  }
  if (checksum != file.checksum) return Error{path + ": " + kBitsFlipped};
  return {};
}

Result<std::vector<std::byte>> read_whole_file(const std::string& path, std::uint64_t bytes_max) {
  const auto opened = open_for_reading(path);
  if (!opened) return opened.error();
  if (opened->bytes > bytes_max) return Error{path + ": is too long"};
  std::vector<std::byte> bytes(opened->bytes);
  if (Status read = read_at(*opened, path, 0, bytes); !read) return read.error();
  return bytes;
}

Result<std::vector<std::byte>> read_backup_extent(const std::string& directory,
                                                  const Extent& extent) {
  const std::string path = backup_file_path(directory, file_of(extent));
  const auto opened = open_for_reading(path);
  if (!opened) return opened.error();
  std::vector<std::byte> stored(sizeof extent.hash + extent.bytes);
  if (Status read = read_at(*opened, path, position_of(extent), stored); !read) return read.error();
  if (!verify(extent, stored)) return Error{path + ": " + kBitsFlipped};
  return stored;
}

Result<FileAppender> FileAppender::create(const std::string& path) {
  dataplane::Descriptor file(open_private_file(path, O_WRONLY | O_CREAT | O_TRUNC));
  if (file.get() < 0) return cannot_write(path);
  return FileAppender(path, std::move(file));
}

Status FileAppender::append(std::span<const std::byte> bytes) {
  bytes_ += bytes.size();
  while (!bytes.empty()) {
    const auto part = bytes.first(std::min(bytes.size(), kChecksumBlockBytes - block_.size()));
    block_.insert(block_.end(), part.begin(), part.end());
    bytes = bytes.subspan(part.size());
    if (block_.size() < kChecksumBlockBytes) break;
    if (Status written = write_block(); !written) return written;
  }
  return {};
}

Status FileAppender::write_block() {
  if (block_.empty()) return {};
  checksum_ = dataplane::hash_bytes(block_, checksum_);
  for (std::span<const std::byte> left = block_; !left.empty();) {
    const ssize_t count =
        retry_transient([&] { return write(file_.get(), left.data(), left.size()); });
    if (count < 0) return cannot_write(path_);
    left = left.subspan(count);
  }
  block_.clear();
  // Dirty pages that pile up would later stall the logs of an acceptor on the same disk.
  sync_file_range(file_.get(), 0, 0, SYNC_FILE_RANGE_WRITE);
  return {};
}

Result<std::uint64_t> FileAppender::finish() {
  if (Status written = write_block(); !written) return written.error();
  file_ = {};
  return checksum_;
}

Status sync_file(const std::string& path) {
  const dataplane::Descriptor file(open(path.c_str(), O_WRONLY | O_CLOEXEC));
  if (file.get() < 0 || fsync(file.get()) != 0) return cannot_write(path);
  return {};
}

}  // namespace annulus::recovery
