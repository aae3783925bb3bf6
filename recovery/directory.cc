#include "recovery/directory.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "recovery/file_calls.h"

namespace annulus::recovery {

Status sync_directory(const std::string& path) {
  const int directory = open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  const int error = directory < 0 || !fsync_retrying(directory) ? errno : 0;
  if (directory >= 0) close(directory);
  if (error == 0) return {};
  return Error{path + ": cannot be made durable: " + std::strerror(error) +
               "; see the kernel's log for the disk's state"};
}

Status make_directory(const std::string& path) {
  namespace fs = std::filesystem;
  std::error_code failure;
  fs::create_directories(path, failure);
  const fs::path whole = failure ? fs::path{} : fs::canonical(path, failure);
  if (failure) {
    return Error{path + ": cannot be made: " + failure.message() +
                 "; name a directory that this user may write to"};
  }
  // Up to where the file system begins: whichever of them are new, now or since a start that
  // failed.
  struct stat below {};
  struct stat above {};
  for (fs::path each = whole; each.has_relative_path(); each = each.parent_path()) {
    const std::string parent = each.parent_path();
    if (stat(each.c_str(), &below) != 0 || stat(parent.c_str(), &above) != 0) break;
    if (below.st_dev != above.st_dev) break;
    if (access(parent.c_str(), R_OK) != 0) continue;  // of somebody else, who made what is in it
    if (Status synced = sync_directory(parent); !synced) return synced;
  }
  return {};
}

}  // namespace annulus::recovery
