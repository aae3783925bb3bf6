// `bench workload` of a program with services of one's own: how fast a cluster within this process
// executes the sample commands that a service gives (services.h).
#pragma once

namespace CLI {
class App;
}

namespace annulus::tools {

/// Adds nothing if no service has any.
void add_sample_command(CLI::App& app, int& status);

}  // namespace annulus::tools
