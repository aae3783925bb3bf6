// The demo's load on the Redis ports of a cluster: many connections that each send batches of SETs
// and GETs of their own keys, and check every reply.
#pragma once

#include <cstdint>
#include <vector>

#include "node/server/process/signals.h"
#include "tools/cli/demo/redis_link.h"

namespace annulus::tools {

class PipelinedLoad {
 public:
  static constexpr std::uint32_t kBatchCommands = 50;

  /// The connections take the ports of 127.0.0.1 in turn. Returns how long the load really ran.
  Result<double> run(const std::vector<std::uint16_t>& ports, std::uint32_t connections,
                     double seconds, const StopSignals& signals);

  std::uint64_t commands() const { return rounds_ * links_.size() * kBatchCommands; }
  std::uint64_t wrong() const { return wrong_; }

 private:
  Status connect(const std::vector<std::uint16_t>& ports, std::uint32_t connections);
  /// Sends a batch on every connection, and waits for all replies.
  Status run_round();

  std::vector<RedisLink> links_;
  std::uint64_t rounds_ = 0;
  std::uint64_t wrong_ = 0;
};

}  // namespace annulus::tools
