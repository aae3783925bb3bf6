#include "tools/cli/migrate/rdb_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>

#include "recovery/private_files.h"

namespace annulus::tools {

Result<RdbFile> RdbFile::open(const std::string& path) {
  RdbFile file(path, ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat facts {};
  if (file.descriptor_ < 0 || fstat(file.descriptor_, &facts) != 0) return file.failure("open it");
  if (!S_ISREG(facts.st_mode)) {
    return Error{path +
                 ": is not a regular file, which is needed because it is read several times; save "
                 "the data to a file first"};
  }
  file.size_ = static_cast<std::uint64_t>(facts.st_size);
  return file;
}

Result<RdbFile> RdbFile::create_draft(const std::string& path) {
  struct stat facts {};
  if (path.empty() || (lstat(path.c_str(), &facts) == 0 && !S_ISREG(facts.st_mode))) {
    return Error{"'" + path + "' is not a regular file; name one that may be created or replaced"};
  }
  const std::string draft = path + ".partial";
  RdbFile file(draft, recovery::open_private_file(draft, O_RDWR | O_CREAT | O_NOFOLLOW));
  if (file.descriptor_ < 0) return file.failure("create it");
  // Another command may have published this very file just before it released the lock.
  struct stat opened {};
  if (!file.try_lock() || fstat(file.descriptor_, &opened) != 0 ||
      lstat(draft.c_str(), &facts) != 0 || opened.st_ino != facts.st_ino) {
    return Error{draft + ": another command is writing it; wait for that, or choose another name"};
  }
  file.final_path_ = path;
  if (Status emptied = file.truncate(0); !emptied) return emptied.error();
  return file;
}

Result<RdbFile> RdbFile::create_unnamed(const std::string& directory) {
  std::string path = directory + "/annulus-XXXXXX";
  RdbFile file("a file in " + directory, -1);
  file.descriptor_ = mkostemp(path.data(), O_CLOEXEC);
  if (file.descriptor_ < 0 || unlink(path.c_str()) != 0) return file.failure("create it");
  return file;
}

RdbFile::RdbFile(RdbFile&& other) noexcept
    : path_(std::move(other.path_)),
      final_path_(std::exchange(other.final_path_, {})),
      descriptor_(std::exchange(other.descriptor_, -1)),
      size_(other.size_) {}

RdbFile::~RdbFile() {
  if (!final_path_.empty()) unlink(path_.c_str());
  if (descriptor_ >= 0) close(descriptor_);
}

bool RdbFile::try_lock() const {
  return flock(descriptor_, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;
}

Error RdbFile::failure(std::string_view action) const {
  const std::string reason = std::strerror(errno);
  return Error{path_ + ": cannot " + std::string(action) + " (" + reason + ")"};
}

rdb::Input RdbFile::input() const {
  const auto source = [this, offset = std::uint64_t{0}](std::span<char> to) mutable {
    return read_at(std::exchange(offset, offset + to.size()), to);
  };
  return {source, size_};
}

Status RdbFile::read_at(std::uint64_t offset, std::span<char> to) const {
  while (!to.empty()) {
    const ssize_t bytes = pread(descriptor_, to.data(), to.size(), static_cast<off_t>(offset));
    if (bytes < 0) return failure("read it");
    if (bytes == 0) return Error{"the file became shorter while it was read"};
    offset += static_cast<std::uint64_t>(bytes);
    to = to.subspan(static_cast<std::size_t>(bytes));
  }
  return {};
}

Status RdbFile::write_at(std::uint64_t offset, std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t written =
        pwrite(descriptor_, bytes.data(), bytes.size(), static_cast<off_t>(offset));
    if (written < 0) return failure("write it");
    offset += static_cast<std::uint64_t>(written);
    bytes.remove_prefix(static_cast<std::size_t>(written));
  }
  size_ = std::max(size_, offset);
  return {};
}

Status RdbFile::truncate(std::uint64_t size) {
  if (ftruncate(descriptor_, static_cast<off_t>(size)) != 0) return failure("write it");
  size_ = size;
  return {};
}

Status RdbFile::publish() {
  if (fsync(descriptor_) != 0) return failure("write it");
  if (std::rename(path_.c_str(), final_path_.c_str()) != 0) return failure("rename it");
  path_ = std::exchange(final_path_, {});
  const std::string folder = path_.substr(0, path_.rfind('/') + 1) + ".";
  const RdbFile directory(folder, ::open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (directory.descriptor_ < 0 || fsync(directory.descriptor_) != 0) {
    return directory.failure("make the new name durable");
  }
  return {};
}

}  // namespace annulus::tools
