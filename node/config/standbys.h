// A standby is no member, so ClusterConfig keeps it apart from `nodes` and `servers`, and nothing
// that counts or changes members can meet it. Only its own process, and the commands that concern
// it, put it among them.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

/// Moves the standbys out of the nodes and servers that were read. Returns the mistakes.
std::vector<std::string> set_standbys_apart(ClusterConfig& cluster);
/// Returns the configuration with the standbys among its nodes and servers.
Config with_standbys(Config config);
/// Whether a standby or its server has this name.
bool is_standby(const ClusterConfig& cluster, const std::string& name);
/// Loads the file for a command with `--name`, which may be that of a standby.
Result<Config> load_config_for(const std::string& path, const std::string& name,
                               ServiceNames names = ServiceNames::kOffered);

}  // namespace annulus::tools
