// Records in a replica's directory which build of the program executes the commands of its own
// services, and says at a start which commands this build must not replay. Deleting the file is the
// operator's confirmation that it may.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/versions.h"
#include "dataplane/result.h"
#include "node/config.h"
#include "recovery/backup/program_build.h"
#include "recovery/loader/replay_guard.h"

namespace annulus::tools {

constexpr const char* kBuildRecordName = "replica.build";

/// Names the build of this program and of its libraries.
std::uint64_t own_build_id();
/// Returns this program's build, with the versions that it offers of the cluster's services.
recovery::ProgramBuild own_build(const ClusterConfig& cluster);
/// Returns the ids of the cluster's services that are not built in.
std::vector<std::uint8_t> own_service_ids(const ClusterConfig& cluster);

/// Records that this build executes the commands in a replica's directory.
Status record_own_build(const ClusterConfig& cluster, const NodeConfig& node);

/// Call it before the replica's checkpoint is opened. `own_services` are ids, and `newest` has the
/// newest version that the program offers of each.
Result<recovery::ReplayGuard::Options> check_build(const ClusterConfig& cluster,
                                                   const NodeConfig& node,
                                                   const std::vector<std::uint8_t>& own_services,
                                                   const consensus::Versions& newest);

}  // namespace annulus::tools
