// Files and directories that hold users' data. Whatever the umask is, new ones are open only to
// their owner, and existing ones lose the permissions of other users. Their group keeps what an
// operator has given it. A file system without permissions, or another owner, is no error.
#pragma once

#include <string>

#include "dataplane/result.h"

namespace annulus::recovery {

/// Calls open(2), with O_CLOEXEC. Returns the descriptor, or -1 with errno set.
int open_private_file(const std::string& path, int flags);

/// Takes all permissions from other users. A missing file is no error.
void close_to_others(const std::string& path);

/// Does what make_directory() does. An existing directory that is shared, because it is sticky or
/// has subdirectories, keeps its permissions, so each file in it must be private too.
Status make_private_directory(const std::string& path);

}  // namespace annulus::recovery
