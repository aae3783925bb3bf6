#include "recovery/backup/backup.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>

#include "recovery/archive/archive.h"

namespace annulus::recovery {

dataplane::Descriptor open_backup_directory(const std::string& directory) {
  return dataplane::Descriptor(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

Result<Manifest> read_manifest(const std::string& directory) {
  constexpr std::uint64_t kManifestBytesMax = 16U << 20U;
  const std::string path = directory + "/" + kManifestName;
  const auto bytes = read_whole_file(path, kManifestBytesMax);
  if (!bytes) return bytes.error();
  auto manifest = parse_manifest({reinterpret_cast<const char*>(bytes->data()), bytes->size()});
  if (!manifest) return Error{path + ": " + manifest.error().message};
  return manifest;
}

Result<GroupRoot> read_group_root(const std::string& directory, const Manifest& manifest,
                                  const BackupGroup& group) {
  const BackupFile& file = *manifest.file(group.root_file);
  if (Status intact = check_backup_file(directory, file, [](std::uint64_t) {}); !intact) {
    return intact.error();
  }
  const std::string path = backup_file_path(directory, file.number);
  const auto bytes = read_whole_file(path, file.bytes);
  if (!bytes) return bytes.error();
  auto root = GroupRoot::parse(*bytes);
  if (!root) return Error{path + ": " + root.error().message};
  for (const Extent& extent : root->extents) {
    const BackupFile* const data = manifest.file(file_of(extent));
    if (data == nullptr || position_of(extent) + sizeof extent.hash + extent.bytes > data->bytes) {
      return Error{path + ": lists data that is in no file of the manifest"};
    }
  }
  return root;
}

/// A copy of a backup may lie on a file system that has no locks.
Result<Backup> Backup::open(const std::string& directory) {
  dataplane::Descriptor lock = open_backup_directory(directory);
  if (lock.get() >= 0 && flock(lock.get(), LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
    return Error{directory + ": a backup is being written into it; wait until that has ended"};
  }
  if (access((directory + "/" + kManifestName).c_str(), F_OK) != 0 && errno == ENOENT) {
    if (Archive::is_at(directory)) {
      return Error{directory +
                   ": is a continuous backup; choose a moment with `backup extract` first"};
    }
    return Error{directory +
                 ": holds no complete backup, because it has no manifest; name a directory in "
                 "which `annulus backup` has succeeded"};
  }
  auto manifest = read_manifest(directory);
  if (!manifest) return Error{manifest.error().message + ". The backup cannot be used"};
  return Backup(directory, std::move(lock), std::move(manifest).value());
}

Error Backup::damaged(const Error& error) const {
  return Error{error.message + ". The backup in " + directory_ +
               " cannot be restored; use another copy of it, or take a new one"};
}

Result<GroupRoot> Backup::root(const BackupGroup& group) const {
  auto root = read_group_root(directory_, manifest_, group);
  if (!root) return damaged(root.error());
  return root;
}

Status Backup::verify(const BackupProgress& progress) const {
  for (const BackupFile& file : manifest_.files) {
    if (Status intact = check_backup_file(directory_, file, progress); !intact) {
      return damaged(intact.error());
    }
  }
  for (const BackupGroup& group : manifest_.groups) {
    const auto listed = root(group);
    if (!listed) return listed.error();
    for (const Extent& extent : listed->extents) {
      if (auto read = read_backup_extent(directory_, extent); !read) return damaged(read.error());
    }
  }
  return {};
}

}  // namespace annulus::recovery
