// `annulus keygen`: creates a cluster's secret file, and takes it through the steps of a rotation.
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

void add_keygen_command(CLI::App& app, int& status);

}  // namespace annulus::tools
