// Reads a cluster's settings from the manifest of its backup, so that a replay and `annulus dev`
// need no configuration file.
#pragma once

#include "node/config.h"
#include "recovery/backup/manifest.h"

namespace annulus::tools {

/// The result has no id, and its only nodes are an unnamed replica for each group. Services whose
/// memory is not recorded get `memory_mb`. Fails if this program lacks a service or a setting.
Result<ClusterConfig> recorded_cluster(const recovery::Manifest& manifest, std::uint64_t memory_mb);
/// The log sets the memory limits, so a replay lets each service reserve all of this.
std::uint64_t machine_memory_mb();

}  // namespace annulus::tools
