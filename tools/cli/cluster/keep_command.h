// `annulus cluster keep`: names the replica whose state survives when those of a group differ.
#pragma once

namespace CLI {
class App;
}  // namespace CLI

namespace annulus::tools {

void add_keep_command(CLI::App& cluster, int& status);

}  // namespace annulus::tools
