// What the clients of a proxy must say before anything else, and where it comes from: a file, for
// everybody sees what is among a program's arguments or in a cluster's configuration.
#pragma once

#include <string>

#include "dataplane/result.h"

namespace annulus::proxy {

// A password is read in the same way from both sources: as one line of UTF-8, or of UTF-16 with a
// byte order mark. That mark and the line endings after the password are not part of it. Spaces
// are.

/// The password in $ANNULUS_PASSWORD. It is empty if the variable is unset or empty.
Result<std::string> password_of_environment();

/// The password in `path`. Fails if others than the file's owner and group may read or write it.
Result<std::string> password_of_file(const std::string& path);
/// These are the two halves of password_of_file(), for a caller that reads the file repeatedly.
Result<std::string> password_of_file_quietly(const std::string& path);
void warn_of_spaces(const std::string& password, const std::string& source);

/// The password in `path`, or that of the environment if `path` is empty.
Result<std::string> read_password(const std::string& path);

}  // namespace annulus::proxy
