// `annulus cluster wait`: returns when it is safe to stop the next server of a rolling restart.
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

/// Adds the subcommand to `cluster`; `status` becomes the process's exit status when it ran.
void add_wait_command(CLI::App& cluster, int& status);

}  // namespace annulus::tools
