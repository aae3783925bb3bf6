// Reads the keys of a [[proxies]] table that concern its Sentinel port.
#pragma once

#include "node/config.h"
#include "node/config/toml_reader.h"

namespace annulus::tools {

/// `proxy.listen` has been read.
void read_sentinel_keys(TomlReader& reader, NodeConfig& proxy);

}  // namespace annulus::tools
