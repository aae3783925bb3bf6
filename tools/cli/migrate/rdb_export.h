// `annulus export`: writes all keys of a cluster to an RDB file that Redis 7.0 and later load.
#pragma once

#include <string>

#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

struct ExportOptions {
  std::string file;
  RedisPortOptions port;
};

Status export_rdb(const ExportOptions& options);

}  // namespace annulus::tools
