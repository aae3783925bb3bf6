// `annulus cluster`: checks the health of a cluster, and changes its members.
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

/// Adds the subcommand; `status` becomes the process's exit status when it ran.
void add_cluster_command(CLI::App& app, int& status);

}  // namespace annulus::tools
