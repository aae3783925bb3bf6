#include "tools/cli/backup/verification.h"

#include <cinttypes>
#include <cstdio>

#include "node/assembly/restored_groups.h"
#include "tools/cli/backup/progress_bar.h"

namespace annulus::tools {

Status verify_and_describe(const recovery::Backup& backup) {
  const recovery::Manifest& manifest = backup.manifest();
  {
    ProgressBar progress("verifying", manifest.bytes());
    Status intact = backup.verify([&progress](std::uint64_t bytes) { progress.add(bytes); });
    if (!intact) return intact;
  }
  if (Status whole = expect_all_groups(backup); !whole) return whole;
  std::printf("%s is intact: instance %" PRIu64 " of cluster 0x%" PRIx64 ", taken at %s\n",
              backup.directory().c_str(), raw(manifest.instance), manifest.cluster,
              manifest.time.c_str());
  if (!manifest.had_quorum) std::fputs(kMayLackWrites, stderr);
  return {};
}

}  // namespace annulus::tools
