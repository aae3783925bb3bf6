// Loads a running cluster through one Redis port, as an application with a pool of connections
// would. An idle connection takes all commands that are due, and sends them as one pipeline. Each
// connection has a thread, and keys that only it uses.
#pragma once

#include <memory>

#include "node/server/process/signals.h"
#include "perf/bench/live/load_target.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::bench {

struct RedisTargetOptions {
  tools::RedisPortOptions port;
  std::uint32_t connections = 50;
  std::uint32_t pipeline = 100;
};

/// Fails unless all connections can log in. `signals` must outlive the target.
annulus::Result<std::unique_ptr<LoadTarget>> open_redis_target(const RedisTargetOptions& options,
                                                               const LoadShape& shape,
                                                               const tools::StopSignals& signals);

}  // namespace annulus::bench
