// `annulus import`: checks an RDB file of Redis, and then writes its keys to a cluster.
#pragma once

#include <string>

#include "tools/migrate/redis_port.h"

namespace annulus::tools {

struct ImportOptions {
  std::string file;
  RedisPortOptions port;
  bool replaces = false;
  bool merges = false;
};

Status import_rdb(const ImportOptions& options);

}  // namespace annulus::tools
