#include "recovery/file_calls.h"

#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <array>

#include "dataplane/hash.h"

namespace annulus::recovery {

std::int64_t retry_transient(const std::function<std::int64_t()>& call) {
  constexpr int kAttemptsMax = 10'000;
  for (int attempt = 1;; ++attempt) {
    const std::int64_t result = call();
    if (result >= 0 || !is_transient_error(errno) || attempt == kAttemptsMax) return result;
    usleep(1'000);
  }
}

bool write_fully(int file, std::span<const std::byte> bytes, std::uint64_t offset) {
  while (!bytes.empty()) {
    const std::int64_t written = retry_transient(
        [&] { return pwrite(file, bytes.data(), bytes.size(), static_cast<off_t>(offset)); });
    if (written == 0) errno = EIO;
    if (written <= 0) return false;
    bytes = bytes.subspan(static_cast<std::size_t>(written));
    offset += static_cast<std::uint64_t>(written);
  }
  return true;
}

bool fsync_retrying(int file) {
  return retry_transient([file] { return fsync(file); }) == 0;
}

bool fdatasync_retrying(int file) {
  return retry_transient([file] { return fdatasync(file); }) == 0;
}

/// A new file often gets the inode of a deleted one, so its time of birth or its generation counts
/// too. The device does not, because its number may change at a reboot.
std::uint64_t file_identity(const std::string& path) {
  const int file = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return 0;
  std::array<std::uint64_t, 3> parts{};
  if (struct stat about{}; fstat(file, &about) == 0) parts[0] = about.st_ino;
  if (struct statx about{}; statx(file, "", AT_EMPTY_PATH, STATX_BTIME, &about) == 0 &&
                            (about.stx_mask & STATX_BTIME) != 0) {
    parts[1] = static_cast<std::uint64_t>(about.stx_btime.tv_sec);
    parts[2] = about.stx_btime.tv_nsec;
  } else if (std::uint64_t generation = 0; ioctl(file, FS_IOC_GETVERSION, &generation) == 0) {
    parts[1] = generation;
  }
  close(file);
  return dataplane::hash_bytes(std::as_bytes(std::span(parts))) | 1U;
}

bool is_copy_on_write(int file) {
  struct statfs system {};
  unsigned flags = 0;
  return fstatfs(file, &system) == 0 && system.f_type == BTRFS_SUPER_MAGIC &&
         ioctl(file, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_NOCOW_FL) == 0;
}

void disable_copy_on_write(int file) {
  unsigned flags = 0;
  if (!is_copy_on_write(file) || ioctl(file, FS_IOC_GETFLAGS, &flags) != 0) return;
  // btrfs refuses the flag while the file has a compression flag, which it may have inherited.
  flags &= ~unsigned{FS_COMPR_FL | FS_NOCOMP_FL};
  (void)ioctl(file, FS_IOC_SETFLAGS, &flags);
  flags |= FS_NOCOW_FL;
  (void)ioctl(file, FS_IOC_SETFLAGS, &flags);
}

}  // namespace annulus::recovery
