#include "recovery/archive/archive.h"

#include <sys/file.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <filesystem>
#include <map>
#include <utility>

#include "dataplane/random_epoch.h"
#include "recovery/backup/backup.h"

namespace annulus::recovery {
namespace {

/// Release 0.6 numbers from 1 on, and stays below this. Names have room for ten digits.
constexpr std::uint64_t kRandomLogNumberMin = 100'000'000;
constexpr std::uint64_t kRandomLogNumbers = 9'000'000'000;
/// A history that lacks so many files in a row, which are those of ten weeks, counts as two.
constexpr std::uint64_t kHistoryDistance = 100'000;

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

/// A listing can lack both names of a file that the recorder finishes meanwhile, so it is repeated
/// until two are equal.
Result<std::vector<std::string>> sorted_log_names(const std::string& folder) {
  constexpr int kListingsMax = 5;
  auto names = sorted_names(folder);
  for (int i = 1; names && i < kListingsMax; ++i) {
    const auto earlier = std::exchange(names, sorted_names(folder));
    if (names && *names == *earlier) break;
  }
  return names;
}

consensus::Instance unbroken_from(const std::vector<LogFileName>& logs) {
  std::size_t i = logs.size() - 1;
  while (i > 0 && !logs[i].follows_gap && logs[i - 1].number + 1 == logs[i].number) --i;
  return logs[i].first;
}

/// Release 0.6 stores no number. Its full backup belongs to a log that it has begun, or else to the
/// one that it has continued.
std::uint64_t log_number_of(const std::string& full_directory, const ArchiveListing& earlier) {
  std::uint64_t number = earlier.logs.empty() ? 1 : earlier.logs.front().number;
  if (number >= kRandomLogNumberMin && !earlier.fulls.empty()) {
    number = earlier.fulls.back().log_number;
  }
  const auto names = sorted_names(full_directory);
  if (!names) return number;
  for (const std::string& name : *names) {
    if (!name.starts_with(kLogNumberPrefix)) continue;
    std::from_chars(name.data() + std::strlen(kLogNumberPrefix), name.data() + name.size(), number);
  }
  return number;
}

std::vector<ArchiveListing> split_into_histories(const ArchiveListing& all) {
  std::map<std::uint64_t, std::size_t> history_of;
  for (const LogFileName& log : all.logs) history_of[log.number] = 0;
  for (const FullBackup& full : all.fulls) history_of[full.log_number] = 0;
  if (history_of.empty()) return {all};
  std::vector<ArchiveListing> histories;
  std::uint64_t previous = 0;
  for (auto& [number, history] : history_of) {
    if (histories.empty() || number - previous > kHistoryDistance) {
      histories.emplace_back().damage = all.damage;
    }
    history = histories.size() - 1;
    previous = number;
  }
  for (const LogFileName& log : all.logs) histories[history_of[log.number]].logs.push_back(log);
  for (const FullBackup& full : all.fulls) {
    histories[history_of[full.log_number]].fulls.push_back(full);
  }
  for (ArchiveListing& each : histories) {
    each.is_end_restorable = !each.logs.empty() && !each.fulls.empty() &&
                             unbroken_from(each.logs) <= each.fulls.back().manifest.instance + 1;
  }
  std::ranges::sort(histories, {}, [](const ArchiveListing& each) {
    return each.fulls.empty() ? 0 : each.fulls.back().time_us;
  });
  return histories;
}

}  // namespace

std::uint64_t random_first_log_number() {
  return kRandomLogNumberMin + dataplane::random_epoch() % kRandomLogNumbers;
}

Result<ArchiveListing> ArchiveListing::read(const std::string& directory) {
  auto histories = read_all(directory);
  if (!histories) return histories.error();
  return std::move(histories->back());
}

Result<std::vector<ArchiveListing>> ArchiveListing::read_all(const std::string& directory) {
  const std::string full_folder = directory + kFullFolder + "/";
  const auto full_names = sorted_names(full_folder);
  if (!full_names) return full_names.error();
  const auto log_names = sorted_log_names(directory + kLogFolder);
  if (!log_names) return log_names.error();
  ArchiveListing listing;
  for (const std::string& name : *log_names) {
    const auto log = LogFileName::parse(name);
    // A copy of the directory may still have the unfinished form of a file.
    if (log && (listing.logs.empty() || listing.logs.back().number != log->number)) {
      listing.logs.push_back(*log);
    }
  }
  for (const std::string& name : *full_names) {
    std::int64_t time_us = 0;
    std::from_chars(name.data(), name.data() + name.size(), time_us);
    if (time_us < 0 || std::to_string(time_us) != name) continue;
    if (auto manifest = read_manifest(full_folder + name)) {
      listing.fulls.push_back({full_folder + name, std::move(manifest).value(), time_us,
                               log_number_of(full_folder + name, listing)});
    } else {
      listing.damage.push_back(manifest.error().message);
    }
  }
  std::ranges::sort(listing.fulls, {},
                    [](const FullBackup& full) { return full.manifest.instance; });
  return split_into_histories(listing);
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

Result<std::vector<Archive>> Archive::open(const std::string& directory) {
  const auto lock =
      std::make_shared<dataplane::Descriptor>(open_backup_directory(directory + kFullFolder));
  flock(lock->get(), LOCK_SH);  // A copy may lie on a file system that has no locks.
  const auto histories = ArchiveListing::read_all(directory);
  if (!histories) return histories.error();
  std::vector<Archive> archives;
  for (const ArchiveListing& history : *histories) {
    if (!history.fulls.empty()) archives.push_back(Archive(directory, lock, history));
  }
  if (!archives.empty()) return archives;
  if (const std::vector<std::string>& damage = histories->back().damage; !damage.empty()) {
    return Error{damage.back() + ". No full backup is intact, so nothing can be restored"};
  }
  return Error{directory +
               ": holds no continuous backup; name a directory in which `annulus backup "
               "--continuous` has completed a full backup"};
}

}  // namespace annulus::recovery
