#include "recovery/file_calls.h"

#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include <unistd.h>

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
