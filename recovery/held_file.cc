#include "recovery/held_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "recovery/directory.h"
#include "recovery/file_calls.h"
#include "recovery/private_files.h"

namespace annulus::recovery {
namespace {

using dataplane::Descriptor;

Error file_error(const std::string& path, const char* what, int error) {
  return Error{path + " " + what + ": " + std::strerror(error)};
}

/// Returns 0 or the errno.
int copy_durably(int from, int to) {
  struct stat source {};
  if (fstat(from, &source) != 0) return errno;
  if (!is_copy_on_write(from)) disable_copy_on_write(to);
  // A full disk is found before it has been filled.
  if (source.st_size != 0 &&
      retry_transient([&] { return fallocate(to, 0, 0, source.st_size); }) != 0 &&
      errno != EOPNOTSUPP) {
    return errno;
  }
  for (off_t at = 0; at < source.st_size;) {
    const ssize_t sent = retry_transient(
        [&] { return sendfile(to, from, &at, static_cast<std::size_t>(source.st_size - at)); });
    if (sent == 0) return EIO;
    if (sent < 0) return errno;
  }
  if (fchmod(to, source.st_mode & ACCESSPERMS) != 0 || fsync(to) != 0) return errno;
  // Both files are otherwise used with O_DIRECT, so cached pages would only take memory.
  posix_fadvise(from, 0, 0, POSIX_FADV_DONTNEED);
  posix_fadvise(to, 0, 0, POSIX_FADV_DONTNEED);
  return 0;
}

}  // namespace

Result<HeldFile> HeldFile::open(const std::string& path) {
  Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (file.get() < 0) return file_error(path, "cannot be opened for reading", errno);
  std::error_code failure;
  const std::string absolute = std::filesystem::absolute(path, failure);
  HeldFile held(failure ? path : absolute, std::move(file));
  held.locate();  // notes its length
  return held;
}

HeldFile::Place HeldFile::locate() {
  struct stat held {};
  if (fstat(file_.get(), &held) != 0) return errno == ESTALE ? Place::kDeleted : Place::kAtPath;
  truncated_ = truncated_ || held.st_size < longest_bytes_;
  longest_bytes_ = std::max(longest_bytes_, held.st_size);
  if (truncated_) return Place::kTruncated;
  if (held.st_nlink == 0) return Place::kDeleted;
  struct stat named {};
  if (stat(path_.c_str(), &named) != 0) {
    // Other errors, such as EACCES, do not show that the file is gone.
    return errno == ENOENT || errno == ENOTDIR ? Place::kElsewhere : Place::kAtPath;
  }
  const bool same = named.st_dev == held.st_dev && named.st_ino == held.st_ino;
  return same ? Place::kAtPath : Place::kElsewhere;
}

Status HeldFile::set_other_file_aside() const {
  const Descriptor other(::open(path_.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (other.get() < 0 && errno == ENOENT) return {};
  if (other.get() >= 0 && flock(other.get(), LOCK_EX | LOCK_NB) != 0) {
    return Error{"another process uses the file that is there now"};
  }
  if (std::rename(path_.c_str(), (path_ + ".replaced").c_str()) == 0) return {};
  return file_error(path_, "cannot be renamed", errno);
}

Result<HeldFile> HeldFile::copy_to_path() const {
  const std::string directory = std::filesystem::path(path_).parent_path();
  if (Status made = make_private_directory(directory); !made) return made.error();
  if (Status aside = set_other_file_aside(); !aside) return aside.error();
  const std::string partial = path_ + ".copy";
  Descriptor copy(open_private_file(partial, O_RDWR | O_CREAT | O_TRUNC));
  if (copy.get() < 0) return file_error(partial, "cannot be created", errno);
  int error = copy_durably(file_.get(), copy.get());
  if (error == 0 && std::rename(partial.c_str(), path_.c_str()) != 0) error = errno;
  if (error != 0) {
    unlink(partial.c_str());
    return file_error(partial, "cannot be written", error);
  }
  if (Status synced = sync_directory(directory); !synced) return synced.error();
  return HeldFile(path_, std::move(copy));
}

}  // namespace annulus::recovery
