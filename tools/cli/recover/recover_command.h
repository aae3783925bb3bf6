// `annulus cluster recover`: continues a cluster on disk whose majority of acceptors is lost for
// good. It checks that this is the case, shows what would be kept, and acts only on confirmation.
#pragma once

#include "tools/cli/command_line.h"

namespace annulus::tools {

/// Adds the subcommand to `cluster`. `status` gets its exit status.
void add_recover_command(CLI::App& cluster, int& status);

}  // namespace annulus::tools
