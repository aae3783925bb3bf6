// One round of `annulus bench cluster --part costs`: its loads, and their measurement on one
// system.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "node/server/process/signals.h"
#include "perf/bench/cluster/measured_system.h"
#include "perf/bench/harness/process_usage.h"
#include "perf/bench/load/redis_load.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct ClusterLoad {
  const char* label;
  bool writes;
  std::uint32_t value_bytes;
  std::uint32_t pipeline;
  std::uint32_t connections;
  /// The wanted throughput as a multiple of that of one Redis server, or 0.
  double target_ratio;
};

inline constexpr std::array<ClusterLoad, 6> kClusterLoads = {{
    {"SET 8 B, one at a time", true, 8, 1, 1, 0},
    {"SET 8 B, no pipeline", true, 8, 1, 50, 0.6},
    {"SET 8 B, pipeline 50", true, 8, 50, 50, 1.0},
    {"GET 8 B, pipeline 50", false, 8, 50, 50, 1.0},
    {"SET 280 B, pipeline 50", true, 280, 50, 50, 0},
    {"SET 1 KiB, pipeline 16", true, 1'024, 16, 50, 0.7},
}};
/// The index of the load that is also offered at these shares of its peak rate.
inline constexpr std::size_t kCurveLoad = 4;
inline constexpr std::array<double, 5> kCurveShares = {0.1, 0.25, 0.5, 0.75, 0.9};

struct RoundOptions {
  std::uint32_t keys = 100'000;
  double seconds = 2;
  double warmup = 0.5;
  std::uint32_t awaited_replicas = 0;  // See RedisLoadOptions.
};

struct LoadFigures {
  double offered_per_second = 0;  // 0 in a closed loop
  double per_second = 0;
  LatencyFigures latency;
  std::uint64_t errors = 0;  // Such commands were sent again.
  /// These are for each command.
  double client_cpu_ns = 0;
  std::vector<ServerWork> servers;
};

struct RoundFigures {
  std::array<LoadFigures, kClusterLoads.size()> peaks;
  std::array<LoadFigures, kCurveShares.size()> curve;
};
/// The bytes that all servers copy for each command of each load.
using CopiedBytes = std::array<double, kClusterLoads.size()>;

/// Each of its methods fails if a reply is wrong, if a replica lacks a write, or on a signal.
class ClusterRound {
 public:
  ClusterRound(const MeasuredSystem& system, const RoundOptions& options,
               const tools::StopSignals& signals)
      : system_(system), options_(options), signals_(signals) {}

  annulus::Result<RoundFigures> measure() const;
  /// The servers must have started while `counting` existed.
  annulus::Result<CopiedBytes> count_copies(const CopyCounting& counting) const;

 private:
  annulus::Result<RedisLoad> fill_and_warm_up(const ClusterLoad& load) const;
  annulus::Result<LoadFigures> measure_load(RedisLoad& client, double rate) const;
  annulus::Result<std::vector<ServerWork>> read_work() const;

  const MeasuredSystem& system_;
  const RoundOptions options_;
  const tools::StopSignals& signals_;
};

}  // namespace annulus::bench
