// What the clients of a proxy must say before anything else, and where it comes from: a file, for
// everybody sees what is among a program's arguments or in a cluster's configuration.
#pragma once

#include <string>

#include "dataplane/result.h"

namespace annulus::proxy {

/// Of $ANNULUS_PASSWORD. Empty: none.
std::string password_of_environment();

/// The only line of `path`. Fails if others than the file's owner and group may read or write it.
Result<std::string> password_of_file(const std::string& path);

}  // namespace annulus::proxy
