// Keeps this program from executing the commands in a backup that another build has executed, since
// an edit would change acknowledged results. The tools and the servers that load a backup call it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "node/config.h"
#include "recovery/backup/backup.h"

namespace annulus::tools {

/// How the user of a tool confirms this build.
constexpr const char* kAcceptBuildFlag = "--accept-build";
constexpr const char* kAcceptBuildHelp =
    "Confirm that this build executes the commands of your services as the recorded one did";

/// Returns the ids of the program's own services whose commands it must not execute if these builds
/// have executed them.
std::vector<std::uint8_t> edited_services(const ClusterConfig& cluster,
                                          std::span<const recovery::ProgramBuild> builds);
/// Says why the commands of that service are not executed, and how a tool's user can go on.
std::string other_build_text(const ClusterConfig& cluster, std::uint8_t service);

/// Fails if loading the backup would execute commands of an edited service.
Status expect_same_build(const ClusterConfig& cluster, const recovery::Backup& backup);
/// A server has no such flag, so this also succeeds if the backup's directory has a file with the
/// acceptance_file_name().
Status expect_accepted_build(const ClusterConfig& cluster, const recovery::Backup& backup);
/// The name is another one for each backup and each build.
std::string acceptance_file_name(const recovery::Manifest& manifest);

}  // namespace annulus::tools
