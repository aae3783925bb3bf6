// Reads the keys that concern the Sentinel ports.
#pragma once

#include "node/config.h"
#include "node/config/toml_reader.h"

namespace annulus::tools {

/// Reads the keys of [cluster] that say which proxy is the master.
void read_sentinel_policy(TomlReader& reader, ClusterConfig& cluster);
/// Reads the keys of a [[proxies]] table. `proxy.listen` has been read.
void read_sentinel_keys(TomlReader& reader, NodeConfig& proxy);

}  // namespace annulus::tools
