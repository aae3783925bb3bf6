// Asks all telemetry sockets of this machine, for `annulus top` and `annulus trace`.
#pragma once

#include <map>
#include <string>

#include "dataplane/result.h"

namespace CLI {
class App;
}

namespace annulus::tools {

void add_socket_directory_option(CLI::App& command, std::string& directory);

/// Returns the JSON with which each socket in `directory` has answered `GET what`, by its path.
std::map<std::string, std::string> ask_local_sockets(const std::string& directory,
                                                     const std::string& what);
/// Says what to do if none has answered.
Error no_local_socket(const std::string& directory);

}  // namespace annulus::tools
