// Decides what `cluster split` has to do, and refuses a split that cannot succeed. It changes
// nothing. The file and the members show how far an interrupted split has come.
#pragma once

#include <string>
#include <vector>

#include "node/config/config_edits.h"
#include "tools/cli/cluster/server_groups.h"

namespace annulus::tools {

struct SplitPlan {
  enum class Progress : std::uint8_t {
    kNotBegun,
    kCopying,   // Some of the new servers are members of the group.
    kDividing,  // The cluster has been asked to divide the group, and finishes that by itself.
  };

  std::vector<std::string> servers;  // all servers of the new group
  std::vector<NewServer> tables;     // those of them that the file lacks
  ServerGroup group;                 // the group that is divided, without the new servers
  consensus::PartitionMask moved{};
  Progress progress = Progress::kNotBegun;
};

/// `given` are the servers of the command line. `group` is a server of the group to divide, or
/// empty for the fullest one.
Result<SplitPlan> plan_split(const Config& config, const ClusterReport& report,
                             const std::vector<NewServer>& given, const std::string& group);

/// Fails if the group's whole state does not fit a new server. `told` is the status of its replica,
/// which waits to be admitted.
Status expect_room_for_copy(const ServerGroup& group, const std::string& server,
                            const NodeStatus& told);

}  // namespace annulus::tools
