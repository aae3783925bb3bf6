// Derives the configuration file of a restored cluster from that of the old one, for
// `annulus restore --to`. The lines that need no change stay as they are, with their comments.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/config/config_edits.h"

namespace annulus::tools {

struct RestoreChanges {
  std::uint64_t id = 0;
  /// If there are any, they replace the servers of the file. If all are its standbys, those become
  /// ordinary servers.
  std::vector<NewServer> servers{};
  /// Whether the replicas lose their key 'partitions'.
  bool regroups = false;
  /// The new values of that key, for all replicas or for none.
  std::vector<consensus::PartitionMask> partitions{};
};

/// All nodes become founders. Their data goes into a subdirectory that is named after the id, so
/// the old data need not be moved. The caller validates the result.
Result<std::string> restored_config_text(const Config& old, const RestoreChanges& changes);

}  // namespace annulus::tools
