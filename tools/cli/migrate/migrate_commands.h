// The command lines of `annulus import` and `annulus export`.
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

/// Adds both subcommands; `status` becomes the process's exit status when one of them has run.
void add_migrate_commands(CLI::App& app, int& status);

}  // namespace annulus::tools
