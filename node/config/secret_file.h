// The file with a cluster's secret: reads and writes it, and keeps a process up to date with it.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "dataplane/auth/keyring.h"
#include "dataplane/result.h"

namespace annulus::tools {

/// The absolute path of a secret file that a configuration file names.
std::string resolve_secret_path(const std::string& config_path, const std::string& secret_file);

/// Fails if the file is malformed, or if its permissions give it away.
Result<dataplane::auth::Keyring> read_secret_file(const std::string& path);

/// Creates a file that only its owner can read. Fails if the path exists.
Status create_secret_file(const std::string& path, const dataplane::auth::Keyring& keyring);

/// Replaces the file in one step, and keeps its owner, group and permissions.
Status replace_secret_file(const std::string& path, const dataplane::auth::Keyring& keyring);

/// Returns the id of the current key, and then that of the spare one if there is one.
std::vector<std::uint16_t> key_ids(const dataplane::auth::Keyring& keyring);

using WatchedSecret = std::shared_ptr<const dataplane::auth::SharedKeyring>;

/// Reads the file. While the result is held, a thread applies each change of the file within a
/// second and reports it on stderr; an invalid file leaves the keys as they are. All callers in a
/// process share one thread for each path. Any thread may call this.
Result<WatchedSecret> watch_secret_file(const std::string& path);

}  // namespace annulus::tools
