// `annulus restore`: prepares the directories of this machine's nodes from a backup.
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

/// Adds the subcommand; `status` becomes the process's exit status when it ran.
void add_restore_command(CLI::App& app, int& status);

}  // namespace annulus::tools
