#include "tools/cli/recorder/archive_check.h"

#include <algorithm>
#include <cinttypes>
#include <cstdio>

#include "recovery/archive/archive.h"
#include "tools/cli/backup/verification.h"

namespace annulus::tools {

Status verify_archive(const std::string& directory) {
  const auto archive = recovery::Archive::open(directory);
  if (!archive) return archive.error();
  std::vector<std::string> damage = archive->listing().damage;
  std::vector<recovery::FullBackup> fulls = archive->listing().fulls;
  std::erase_if(fulls, [&damage](const recovery::FullBackup& full) {
    const auto backup = recovery::Backup::open(full.directory);
    const Status intact = backup ? verify_and_describe(*backup) : backup.error();
    if (!intact) damage.push_back(intact.error().message);
    return !intact;
  });
  consensus::Instance last{};
  for (const recovery::FullBackup& full : fulls) {
    if (full.manifest.instance < last) continue;
    last = full.manifest.instance;
    recovery::LogCursor cursor = archive->read_from(last + 1);
    auto record = cursor.next();
    for (; record && *record != nullptr; record = cursor.next()) last = (*record)->instance;
    std::printf("can restore %s to %s (instances %" PRIu64 " to %" PRIu64 ")\n",
                recovery::utc_text(full.time_us).c_str(),
                recovery::utc_text(std::max(full.time_us, cursor.time_us())).c_str(),
                raw(full.manifest.instance), raw(last));
    if (record) {
      ++last;  // A full backup of the last instance adds nothing.
    } else if (cursor.is_at_gap()) {
      std::printf("%s\n", record.error().message.c_str());
    } else {
      damage.push_back(record.error().message);
    }
  }
  if (damage.empty()) return {};
  std::string text = directory + ": is damaged; replace these files from another copy:";
  for (const std::string& each : damage) text.append("\n  ").append(each);
  return Error{text};
}

}  // namespace annulus::tools
