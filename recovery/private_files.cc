#include "recovery/private_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "recovery/directory.h"

namespace annulus::recovery {
namespace {

constexpr mode_t kAllButOthers = ALLPERMS & ~static_cast<mode_t>(S_IRWXO);

/// An operator may have named a place such as /tmp or a home, which others must still pass through.
bool is_shared_directory(const std::string& path) {
  namespace fs = std::filesystem;
  std::error_code failure;
  if ((fs::status(path, failure).permissions() & fs::perms::sticky_bit) != fs::perms::none) {
    return true;
  }
  for (fs::directory_iterator each(path, failure), end; !failure && each != end;
       each.increment(failure)) {
    std::error_code vanished;
    if (each->is_directory(vanished) && each->path().filename() != "lost+found") return true;
  }
  return static_cast<bool>(failure);
}

}  // namespace

int open_private_file(const std::string& path, int flags) {
  const int file = open(path.c_str(), flags | O_CLOEXEC, S_IRUSR | S_IWUSR);
  struct stat about {};
  if (file >= 0 && fstat(file, &about) == 0 && S_ISREG(about.st_mode) &&
      (about.st_mode & S_IRWXO) != 0) {
    (void)fchmod(file, about.st_mode & kAllButOthers);
  }
  return file;
}

void close_to_others(const std::string& path) {
  struct stat about {};
  if (stat(path.c_str(), &about) != 0 || (about.st_mode & S_IRWXO) == 0) return;
  (void)chmod(path.c_str(), about.st_mode & kAllButOthers);
}

Status make_private_directory(const std::string& path) {
  std::error_code failure;
  const bool existed = std::filesystem::exists(path, failure);
  if (Status made = make_directory(path); !made) return made;
  if (!existed) {
    // It is still empty, and the bit that passes a group on stays.
    using Perms = std::filesystem::perms;
    std::filesystem::permissions(path, Perms::group_all | Perms::others_all,
                                 std::filesystem::perm_options::remove, failure);
  } else if (!is_shared_directory(path)) {
    close_to_others(path);
  }
  return {};
}

}  // namespace annulus::recovery
