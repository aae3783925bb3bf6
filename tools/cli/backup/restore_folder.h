// `annulus restore --to`: writes the folder with which servers begin a new cluster from a backup,
// and prints the commands that start them. node/server/folder_backup.h is the servers' side.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"
#include "node/config/config_edits.h"
#include "recovery/backup/backup.h"

namespace annulus::tools {

/// The new cluster has the settings of `old`, and also its servers unless `servers` names others.
/// `folder` must not exist, and does not exist after a failure. With `accepts_build`, servers
/// of this build restore the backup even if another one has executed its commands.
/// Returns the new cluster's configuration.
Result<Config> write_restore_folder(const Config& old, const recovery::Backup& backup,
                                    std::vector<NewServer> servers, const std::string& folder,
                                    bool accepts_build);
/// Prints the commands that start the servers of that configuration.
void print_restore_steps(const Config& config, const std::string& folder, bool has_new_hosts);

}  // namespace annulus::tools
