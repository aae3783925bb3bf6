#include "recovery/backup/backup_writer.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <set>
#include <system_error>
#include <utility>

#include "recovery/directory.h"
#include "recovery/private_files.h"

namespace annulus::recovery {
namespace {

constexpr const char* kManifestDraftName = "manifest.new";
/// This empty file precedes all others, and so identifies what an interrupted first backup has
/// left.
constexpr const char* kBegunName = "begun";
/// A file is ended at this size, since it stays whole for as long as half of it is in use.
constexpr std::uint64_t kBackupFileBytes = 256U << 20U;
/// Frequent backups of few writes leave many small files, which are joined when there are so many.
constexpr std::size_t kSmallFilesMax = 64;
constexpr std::uint64_t kSmallFileBytes = 4U << 20U;

std::vector<std::string> names_in(const std::string& directory) {
  std::vector<std::string> names;
  std::error_code failure;
  for (std::filesystem::directory_iterator each(directory, failure), end; !failure && each != end;
       each.increment(failure)) {
    names.push_back(each->path().filename());
  }
  return names;
}

Status expect_only_backup_files(const std::string& directory) {
  const std::vector<std::string> names = names_in(directory);
  const std::set<std::string> present(names.begin(), names.end());
  if (present.contains(kManifestName)) return {};
  for (const std::string& name : names) {
    const bool is_leftover =
        name == kBegunName || name == kManifestDraftName || backup_file_number(name);
    if (name == "lost+found" || (is_leftover && present.contains(kBegunName))) continue;
    return Error{std::string(directory)
                     .append(": holds '")
                     .append(name)
                     .append("', and no backup; choose a new or empty directory")};
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<BackupWriter>> BackupWriter::open(const std::string& directory) {
  // A directory with other files is refused, and must keep its permissions.
  if (access(directory.c_str(), F_OK) == 0) {
    if (Status fits = expect_only_backup_files(directory); !fits) return fits.error();
  }
  if (Status made = make_private_directory(directory); !made) return made.error();
  dataplane::Descriptor lock = open_backup_directory(directory);
  if (lock.get() < 0 || flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno == EWOULDBLOCK) {
      return Error{directory +
                   ": another backup, a verification or a restore is using it; wait until that "
                   "has ended, or choose another directory"};
    }
    return Error{directory + ": cannot be locked: " + std::generic_category().message(errno) +
                 "; choose a directory that this user can read and write"};
  }
  const std::string begun_path = directory + "/" + kBegunName;
  const dataplane::Descriptor begun(open_private_file(begun_path, O_WRONLY | O_CREAT));
  if (begun.get() < 0) {
    return Error{begun_path + ": cannot be written: " + std::generic_category().message(errno) +
                 "; choose a directory that this user can write to"};
  }
  std::optional<Manifest> manifest;
  if (access((directory + "/" + kManifestName).c_str(), F_OK) == 0 || errno != ENOENT) {
    auto earlier = read_manifest(directory);
    if (!earlier) {
      return Error{earlier.error().message +
                   ". Nothing was changed; move the directory away, or choose another one"};
    }
    manifest = std::move(earlier).value();
  }
  return std::unique_ptr<BackupWriter>(
      new BackupWriter(directory, std::move(lock), std::move(manifest)));
}

BackupWriter::BackupWriter(std::string directory, dataplane::Descriptor lock,
                           std::optional<Manifest> manifest)
    : directory_(std::move(directory)),
      lock_(std::move(lock)),
      manifest_(std::move(manifest)),
      first_number_(manifest_ ? manifest_->files.back().number + 1 : 1),
      number_next_(first_number_) {
  remove_unlisted_files();
}

void BackupWriter::remove_unlisted_files() const {
  for (const std::string& name : names_in(directory_)) {
    const std::optional<std::uint32_t> number = backup_file_number(name);
    const bool is_unlisted = number && (!manifest_ || manifest_->file(*number) == nullptr);
    if (is_unlisted || name == kManifestDraftName) unlink((directory_ + "/" + name).c_str());
  }
}

std::vector<std::string> BackupWriter::reuse_earlier(const BackupProgress& progress) {
  std::vector<std::string> damage;
  if (!manifest_) return damage;
  for (const BackupFile& file : manifest_->files) {
    if (const Status intact = check_backup_file(directory_, file, progress); intact) {
      files_[file.number] = file;
    } else {
      damage.push_back(intact.error().message);
    }
  }
  for (const BackupGroup& group : manifest_->groups) {
    const auto root = read_group_root(directory_, *manifest_, group);
    if (!root) continue;
    for (const Extent& extent : root->extents) {
      if (files_.contains(file_of(extent))) offsets_[key_of(extent)] = extent.offset;
    }
  }
  return damage;
}

Status BackupWriter::begin_file() {
  if (Status ended = end_file(); !ended) return ended;
  if (number_next_ > kBackupFileNumberMax) {
    return Error{directory_ + ": its file numbers are used up; choose a new directory"};
  }
  auto created = FileAppender::create(backup_file_path(directory_, number_next_++));
  if (!created) return created.error();
  appender_ = std::move(created).value();
  return {};
}

Status BackupWriter::end_file() {
  if (!appender_) return {};
  const auto checksum = appender_->finish();
  if (!checksum) return checksum.error();
  files_[number_next_ - 1] = {number_next_ - 1, appender_->bytes(), *checksum};
  appender_.reset();
  return {};
}

Status BackupWriter::add(const Extent& extent, std::span<const std::byte> stored) {
  if (!appender_ || appender_->bytes() >= kBackupFileBytes) {
    if (Status begun = begin_file(); !begun) return begun;
  }
  offsets_[key_of(extent)] =
      backup_offset(number_next_ - 1, static_cast<std::uint32_t>(appender_->bytes()));
  return appender_->append(stored);
}

/// Moves the extents out of files that are mostly unused, so that a backup takes at most twice the
/// space of its content.
Status BackupWriter::compact(const std::vector<GroupRoot>& roots) {
  if (Status ended = end_file(); !ended) return ended;
  std::map<std::uint64_t, Extent> used;  // by offset; groups may share an extent
  for (const GroupRoot& root : roots) {
    for (Extent extent : root.extents) {
      extent.offset = offsets_.at(key_of(extent));
      used[extent.offset] = extent;
    }
  }
  std::map<std::uint32_t, std::uint64_t> used_bytes;
  for (const auto& [offset, extent] : used) used_bytes[file_of(extent)] += extent.end() - offset;
  std::size_t small_files = 0;
  for (const auto& [file, bytes] : used_bytes) small_files += bytes < kSmallFileBytes ? 1 : 0;
  for (const auto& [offset, extent] : used) {
    const std::uint64_t bytes = used_bytes[file_of(extent)];
    const bool is_joined = small_files > kSmallFilesMax && bytes < kSmallFileBytes;
    if (!is_joined && 2 * bytes >= files_.at(file_of(extent)).bytes) continue;
    const auto stored = read_backup_extent(directory_, extent);
    if (!stored) return stored.error();
    if (Status added = add(extent, *stored); !added) return added;
  }
  return {};
}

Status BackupWriter::commit(Manifest manifest, std::vector<GroupRoot> roots) {
  CHECK(roots.size() == manifest.groups.size());
  if (Status compacted = compact(roots); !compacted) return compacted;
  std::set<std::uint32_t> listed;
  for (std::size_t i = 0; i < roots.size(); ++i) {
    for (Extent& extent : roots[i].extents) {
      extent.offset = offsets_.at(key_of(extent));
      listed.insert(file_of(extent));
    }
    if (Status begun = begin_file(); !begun) return begun;
    manifest.groups[i].root_file = number_next_ - 1;
    listed.insert(number_next_ - 1);
    if (Status written = appender_->append(roots[i].encode()); !written) return written;
  }
  if (Status ended = end_file(); !ended) return ended;
  for (const std::uint32_t number : listed) {
    manifest.files.push_back(files_.at(number));
    if (number < first_number_) continue;
    if (Status synced = sync_file(backup_file_path(directory_, number)); !synced) return synced;
  }
  return replace_manifest(manifest);
}

Status BackupWriter::replace_manifest(const Manifest& manifest) {
  const std::string draft = directory_ + "/" + kManifestDraftName;
  const std::string path = directory_ + "/" + kManifestName;
  const std::string text = to_text(manifest);
  auto file = FileAppender::create(draft);
  if (!file) return file.error();
  if (Status written = file->append(std::as_bytes(std::span{text})); !written) return written;
  if (const auto finished = file->finish(); !finished) return finished.error();
  if (Status synced = sync_file(draft); !synced) return synced;
  if (Status synced = sync_directory(directory_); !synced) return synced;
  if (std::rename(draft.c_str(), path.c_str()) != 0) {
    return Error{path + ": cannot be replaced: " + std::generic_category().message(errno)};
  }
  const std::optional<Manifest> earlier = std::exchange(manifest_, manifest);
  Status synced = sync_directory(directory_);
  if (synced || !earlier) return synced;
  // A crash may still bring the earlier manifest back, so the files of both have to stay.
  for (const BackupFile& each : earlier->files) files_[each.number] = each;
  manifest_->files.clear();
  for (const auto& [number, each] : files_) manifest_->files.push_back(each);
  return synced;
}

}  // namespace annulus::recovery
