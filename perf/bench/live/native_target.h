// Loads a running cluster with Load and one native client, over UDP or DPDK, on the calling thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/process/signals.h"
#include "perf/bench/live/load_target.h"

namespace annulus::bench {

struct NativeTargetOptions {
  std::string address;  // of the client; over UDP it may be empty
  std::string device;   // the client's DPDK port
  std::vector<std::string> eal;
  std::uint32_t outstanding = 8'192;
  std::uint32_t batch = 0;  // 0 means `batch_commands` of the configuration.
};

/// It also takes a rate of 0, which is a closed loop.
class NativeLoadTarget : public LoadTarget {
 public:
  /// Later steps keep at most this many commands in flight, and never more than facts() says.
  virtual void set_outstanding_max(std::uint32_t commands) = 0;
};

/// Fails unless the cluster answers within 5 s. `signals` must outlive the target.
annulus::Result<std::unique_ptr<NativeLoadTarget>> open_native_target(
    const tools::Config& config, const NativeTargetOptions& options, const LoadShape& shape,
    const tools::StopSignals& signals);

}  // namespace annulus::bench
