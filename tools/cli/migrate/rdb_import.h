// `annulus import`: checks an RDB file of Redis, and then writes its keys to a cluster. If that
// fails, it puts back what the cluster had.
#pragma once

#include <string>

#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

struct ImportOptions {
  std::string file;
  RedisPortOptions port;
  bool replaces = false;
  bool merges = false;
  bool skips_unsupported = false;
  /// Undoes an earlier import that did not finish, instead of importing.
  bool undoes = false;
  std::string undo_file;  // empty for the default
};

Status import_rdb(const ImportOptions& options);

}  // namespace annulus::tools
