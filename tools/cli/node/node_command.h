// `annulus node` and `annulus proxy`: the command line of a process that runs nodes.
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

void add_node_commands(CLI::App& app, int& status);

}  // namespace annulus::tools
