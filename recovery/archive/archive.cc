#include "recovery/archive/archive.h"

#include <sys/file.h>

#include <algorithm>
#include <charconv>
#include <filesystem>

#include "recovery/backup/backup.h"

namespace annulus::recovery {
namespace {

/// A folder that does not exist is empty, because some tools do not copy empty ones.
Result<std::vector<std::string>> sorted_names(const std::string& folder) {
  std::vector<std::string> names;
  std::error_code failure;
  for (std::filesystem::directory_iterator each(folder, failure), end; !failure && each != end;
       each.increment(failure)) {
    names.push_back(each->path().filename());
  }
  if (failure && failure != std::errc::no_such_file_or_directory) {
    return Error{folder + ": cannot be read: " + failure.message()};
  }
  std::ranges::sort(names);
  return names;
}

consensus::Instance unbroken_from(const std::vector<LogFileName>& logs) {
  std::size_t i = logs.size() - 1;
  while (i > 0 && !logs[i].follows_gap && logs[i - 1].number + 1 == logs[i].number) --i;
  return logs[i].first;
}

}  // namespace

Result<ArchiveListing> ArchiveListing::read(const std::string& directory) {
  const std::string full_folder = directory + kFullFolder + "/";
  const auto full_names = sorted_names(full_folder);
  if (!full_names) return full_names.error();
  const auto log_names = sorted_names(directory + kLogFolder);
  if (!log_names) return log_names.error();
  ArchiveListing listing;
  for (const std::string& name : *full_names) {
    std::int64_t time_us = 0;
    std::from_chars(name.data(), name.data() + name.size(), time_us);
    if (time_us < 0 || std::to_string(time_us) != name) continue;
    if (auto manifest = read_manifest(full_folder + name)) {
      listing.fulls.push_back({full_folder + name, std::move(manifest).value(), time_us});
    } else {
      listing.damage.push_back(manifest.error().message);
    }
  }
  std::ranges::sort(listing.fulls, {},
                    [](const FullBackup& full) { return full.manifest.instance; });
  for (const std::string& name : *log_names) {
    const auto log = LogFileName::parse(name);
    // A copy of the directory may still have the unfinished form of a file.
    if (log && (listing.logs.empty() || listing.logs.back().number != log->number)) {
      listing.logs.push_back(*log);
    }
  }
  listing.is_end_restorable =
      !listing.logs.empty() && !listing.fulls.empty() &&
      unbroken_from(listing.logs) <= listing.fulls.back().manifest.instance + 1;
  return listing;
}

std::uint32_t ArchiveListing::gaps() const {
  if (logs.empty()) return 0;
  return static_cast<std::uint32_t>(
      std::ranges::count_if(logs.begin() + 1, logs.end(), &LogFileName::follows_gap));
}

bool Archive::is_at(const std::string& directory) {
  std::error_code failure;
  return std::filesystem::is_directory(directory + kFullFolder, failure);
}

Result<Archive> Archive::open(const std::string& directory) {
  dataplane::Descriptor lock = open_backup_directory(directory + kFullFolder);
  flock(lock.get(), LOCK_SH);  // A copy may lie on a file system that has no locks.
  auto listing = ArchiveListing::read(directory);
  if (!listing) return listing.error();
  if (!listing->fulls.empty()) {
    return Archive(directory, std::move(lock), std::move(listing).value());
  }
  if (!listing->damage.empty()) {
    return Error{listing->damage.back() + ". No full backup is intact, so nothing can be restored"};
  }
  return Error{directory +
               ": holds no continuous backup; name a directory in which `annulus backup "
               "--continuous` has completed a full backup"};
}

}  // namespace annulus::recovery
