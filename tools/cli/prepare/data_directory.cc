#include "tools/cli/prepare/data_directory.h"

#include <fcntl.h>
#include <mntent.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <vector>

#include "dataplane/udp/udp_socket.h"
#include "node/assembly/log_file.h"
#include "node/assembly/node_checkpoint.h"
#include "node/server/founding_mark.h"
#include "node/server/paired_directories.h"
#include "recovery/directory.h"

namespace annulus::tools {
namespace {

using DataPath = std::filesystem::path;

constexpr const char* kStateDirectory = "/var/lib/annulus";
/// systemd keeps the data of a unit with DynamicUser= here, and makes kStateDirectory a link to it.
constexpr const char* kPrivateStateDirectory = "/var/lib/private/annulus";

DataPath normal_path(const DataPath& path) {
  const DataPath normal = path.lexically_normal();
  return normal.has_filename() ? normal : normal.parent_path();
}

DataPath without_links(const DataPath& path) {
  std::error_code failure;
  const DataPath resolved = std::filesystem::weakly_canonical(path, failure);
  return normal_path(failure ? path : resolved);
}

bool is_within(const DataPath& path, const DataPath& parent) {
  return std::mismatch(parent.begin(), parent.end(), path.begin(), path.end()).first ==
         parent.end();
}

/// A missing directory has no entries, and neither has a new file system.
std::vector<std::string> entry_names(const DataPath& directory) {
  std::vector<std::string> names;
  std::error_code failure;
  for (std::filesystem::directory_iterator entry(directory, failure), end; entry != end;
       entry.increment(failure)) {
    if (entry->path().filename() != "lost+found") names.push_back(entry->path().filename());
  }
  return names;
}

/// `table` is a file in the format of /etc/fstab.
std::vector<DataPath> mount_points(const char* table) {
  std::vector<DataPath> points;
  FILE* const file = setmntent(table, "r");
  if (file == nullptr) return points;
  while (const mntent* const entry = getmntent(file)) {
    if (entry->mnt_dir[0] == '/') points.emplace_back(entry->mnt_dir);
  }
  endmntent(file);
  return points;
}

Status expect_lasting_disk(const DataPath& directory) {
  const DataPath resolved = without_links(directory);
  for (const char* const emptied : {"/tmp", "/var/tmp"}) {
    if (!is_within(resolved, emptied)) continue;
    return Error{directory.string() + ": the service's " + emptied +
                 " is emptied whenever it stops; set 'directory' to a permanent place, such as " +
                 kStateDirectory};
  }
  const std::vector<DataPath> mounted = mount_points("/proc/self/mounts");
  for (const DataPath& listed : mount_points("/etc/fstab")) {
    // Links are resolved only where they matter, because another file system may hang.
    if (std::ranges::count(mounted, normal_path(listed)) != 0) continue;
    const DataPath point = without_links(listed);
    if (!is_within(resolved, point) || std::ranges::count(mounted, point) != 0) continue;
    return Error{directory.string() + ": /etc/fstab has a disk for " + listed.string() +
                 ", but it is not mounted; mount it, or delete its line"};
  }
  return {};
}

/// Makes sure that `directory`, which is within kStateDirectory, does not hide older data.
Status find_private_state(const DataPath& directory) {
  std::error_code failure;
  if (!std::filesystem::exists(kPrivateStateDirectory, failure)) return {};
  if (symlink("private/annulus", kStateDirectory) == 0) return recovery::sync_directory("/var/lib");
  const DataPath older = kPrivateStateDirectory / directory.lexically_relative(kStateDirectory);
  if (entry_names(older).empty() || !entry_names(directory).empty()) return {};
  return Error{directory.string() + ": has no data, but " + older.string() +
               " has. Move that directory here, or delete it if the node is to start empty"};
}

Error ownership_error(const DataPath& path, const ServiceUser& owner) {
  const std::string reason = std::strerror(errno);
  return Error{path.string() + ": cannot be given to the user " + owner.name + " (" + reason +
               "); run this as root, on a file system that is writable and has owners"};
}

/// `name` is in the open directory `parent`. A link is not followed, because the service could
/// point it at any file.
bool change_owner(int parent, const std::string& name, const ServiceUser& owner) {
  struct stat about {};
  if (fstatat(parent, name.c_str(), &about, AT_SYMLINK_NOFOLLOW) != 0) return errno == ENOENT;
  return about.st_uid == owner.user ||
         fchownat(parent, name.c_str(), owner.user, owner.group, AT_SYMLINK_NOFOLLOW) == 0;
}

/// A disk may be mounted with a top directory that only its owner can enter. Such a parent changes
/// hands if it leads to nothing but the directories of nodes, and is nobody's home.
Status open_up_parents(const ClusterConfig& cluster, const DataPath& directory,
                       const ServiceUser& owner) {
  if (is_within(directory, kPrivateStateDirectory)) return {};
  for (DataPath at = directory.parent_path(); at.has_relative_path(); at = at.parent_path()) {
    const auto leads_to_node = [&](const std::string& name) {
      return std::ranges::any_of(cluster.nodes, [&](const NodeConfig& node) {
        return is_within(normal_path(node.directory), at / name);
      });
    };
    struct stat about {};
    if (stat(at.c_str(), &about) != 0 || (about.st_mode & S_IXOTH) != 0) continue;
    const passwd* const account = getpwuid(about.st_uid);
    if (account != nullptr && normal_path(account->pw_dir) == at) break;
    if (!std::ranges::all_of(entry_names(at), leads_to_node)) break;
    if (!change_owner(AT_FDCWD, at, owner)) return ownership_error(at, owner);
  }
  return {};
}

bool has_file_of_node(const NodeConfig& node, const std::vector<std::string>& names) {
  const std::string known[] = {DataPath(log_path(node)).filename(),
                               DataPath(checkpoint_path(node)).filename(), "settings", "token",
                               kFoundingPermitFile};
  const auto is_of_pair = [](const std::string& name) { return name.starts_with(kPairFilePrefix); };
  return std::ranges::any_of(names, is_of_pair) ||
         std::ranges::any_of(known, [&](const std::string& name) {
           return std::ranges::count(names, name) + std::ranges::count(names, name + ".new") != 0;
         });
}

Status hand_over(const NodeConfig& node, const DataPath& directory, const ServiceUser& owner) {
  std::error_code failure;
  if (std::filesystem::is_symlink(directory, failure)) return {};
  const dataplane::Descriptor opened(
      open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  struct stat about {};
  if (opened.get() < 0 || fstat(opened.get(), &about) != 0) {
    return ownership_error(directory, owner);
  }
  const std::vector<std::string> names = entry_names(directory);
  if (!names.empty() && !has_file_of_node(node, names) && !is_within(directory, kStateDirectory)) {
    if (about.st_uid == owner.user) return {};
    return Error{directory.string() + ": holds '" + names.front() + "' and no data of " +
                 node.name + ", so it is not given to the user " + owner.name +
                 "; set 'directory' to an empty directory"};
  }
  for (const std::string& name : names) {
    if (!change_owner(opened.get(), name, owner)) return ownership_error(directory / name, owner);
  }
  if (about.st_uid == owner.user) return {};
  if (fchown(opened.get(), owner.user, owner.group) == 0) return {};
  return ownership_error(directory, owner);
}

}  // namespace

Status prepare_data_directory(const ClusterConfig& cluster, const NodeConfig& node,
                              const ServiceUser& owner) {
  std::error_code failure;
  const DataPath directory = normal_path(std::filesystem::absolute(node.directory, failure));
  const DataPath parent = directory.parent_path();
  if (Status lasts = expect_lasting_disk(directory); !lasts) return lasts;
  const bool is_state = is_within(directory, kStateDirectory);
  if (Status found = is_state ? find_private_state(directory) : Status(); !found) return found;
  if (std::filesystem::is_symlink(kStateDirectory, failure) && is_state &&
      !std::filesystem::exists(kStateDirectory, failure)) {
    return Error{std::string(kStateDirectory) +
                 ": is a link to a missing directory. Bring that back, or delete the link if the "
                 "node is to start empty"};
  }
  umask(S_IWGRP | S_IWOTH);  // The service must be able to pass through the new parents.
  if (Status made = recovery::make_directory(parent); !made) return made;
  umask(S_IRWXG | S_IRWXO);
  if (Status made = recovery::make_directory(directory); !made) return made;
  // A unit with StateDirectory= takes the owner of this directory for that of all its files.
  const DataPath state = without_links(kStateDirectory);
  if (is_state && !change_owner(AT_FDCWD, state, owner)) return ownership_error(state, owner);
  if (Status opened = open_up_parents(cluster, directory, owner); !opened) return opened;
  return hand_over(node, directory, owner);
}

}  // namespace annulus::tools
