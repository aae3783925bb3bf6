// `annulus export`: writes all keys of a cluster to an RDB file that Redis and Valkey load.
#pragma once

#include <string>

#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

struct ExportOptions {
  std::string file;
  RedisPortOptions port;
  bool is_for_valkey = false;
};

Status export_rdb(const ExportOptions& options);

}  // namespace annulus::tools
