// Derives the configuration file of a restored cluster from that of the old one, for
// `annulus restore --to` and a promotion. The lines that need no change stay as they are, with
// their comments.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"
#include "node/config/config_edits.h"
#include "recovery/backup/manifest.h"

namespace annulus::tools {

struct RestoredFile {
  std::string text;
  Config config;
};

/// Returns the file as it would be in `folder`. It has a new id, and `servers` if there are any.
/// All nodes become founders. Their data goes into a subdirectory that is named after the id, so
/// the old data need not be moved.
Result<RestoredFile> plan_restored_file(const Config& old, const recovery::Manifest& manifest,
                                        std::vector<NewServer> servers, const std::string& folder,
                                        ServiceNames names = ServiceNames::kOffered);

}  // namespace annulus::tools
