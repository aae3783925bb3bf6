// The commands for the standbys at a second site: their lines in `annulus cluster status`, and
// `annulus cluster promote`, which founds a new cluster from their state.
#pragma once

#include "node/config.h"

namespace CLI {
class App;
}

namespace annulus::tools {

/// Prints how far each standby of the file is behind, and which partitions have none.
void print_standbys(const Config& config);
void add_promote_command(CLI::App& cluster, int& status);

}  // namespace annulus::tools
