#include "tools/cli/recorder/archive_check.h"

#include <algorithm>
#include <cstdio>

#include "recovery/archive/archive.h"
#include "tools/cli/backup/verification.h"
#include "tools/cli/replay/build_history.h"
#include "tools/cli/replay/timeline_reader.h"

namespace annulus::tools {

Status verify_archive(const std::string& directory) {
  const auto archives = recovery::Archive::open(directory);
  if (!archives) return archives.error();
  std::vector<std::string> damage = archives->back().listing().damage;
  for (const recovery::Archive& archive : *archives) {
    if (archives->size() > 1) std::printf("%s:\n", history_text(archive).c_str());
    std::vector<recovery::FullBackup> fulls = archive.listing().fulls;
    const auto builds = BuildHistory::read(directory, fulls.back().manifest.cluster);
    if (!builds && !std::ranges::contains(damage, builds.error().message)) {
      damage.push_back(builds.error().message);
    }
    std::erase_if(fulls, [&damage](const recovery::FullBackup& full) {
      const auto backup = recovery::Backup::open(full.directory);
      const Status intact = backup ? verify_and_describe(*backup) : backup.error();
      if (!intact) damage.push_back(intact.error().message);
      return !intact;
    });
    const Timeline timeline = read_timeline(archive, fulls, 0, INT64_MAX);
    std::fputs(timeline.text().c_str(), stdout);
    for (const Timeline::Segment& segment : timeline.segments()) {
      if (!segment.error.empty() && !segment.is_gap) damage.push_back(segment.error);
    }
  }
  if (damage.empty()) return {};
  std::string text = directory + ": is damaged; replace these files from another copy:";
  for (const std::string& each : damage) text.append("\n  ").append(each);
  return Error{text};
}

}  // namespace annulus::tools
