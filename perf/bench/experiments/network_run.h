// One round of `annulus bench network`: three server processes under a series of loads.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/report.h"

namespace annulus::bench {

/// One load of the series.
struct NetworkStep {
  enum class Kind : std::uint8_t {
    kOneAtATime,  // One command is outstanding.
    kPeak,        // Closed loop.
    kOffered,     // Open loop; `share` is the rate as a share of that of the last kPeak step.
    kLoss,        // Closed loop; `share` is the probability that a packet is lost.
  };
  Kind kind = Kind::kPeak;
  double share = 0;
};

/// The client is last, since it is the only one that is not part of the cluster.
inline constexpr std::array<const char*, 4> kNetworkRoles = {"coordinator", "acceptor", "replica",
                                                             "client"};

/// What a node spends on one command.
struct RoleCost {
  double cpu_ns = 0;
  double frames_sent = 0;
  double frames_received = 0;
  double bytes_sent = 0;
  double bytes_received = 0;
};

struct StepFigures {
  double offered_per_second = 0;  // 0 in a closed loop
  double per_second = 0;
  LatencyFigures latency;
  /// For each role, the node that used the most CPU time.
  std::array<RoleCost, kNetworkRoles.size()> costs;
};

struct NetworkRound {
  /// One for each step. Ends before the first kLoss step if loss cannot be injected here.
  std::vector<StepFigures> figures;
  std::string why_no_loss;
};

/// Runs the steps on a new cluster, with `peak_outstanding` commands in the closed loops. Fails if
/// a reply is wrong or missing, or if the replicas' states differ at the end. The client runs in a
/// child process, because a process can start DPDK only once; the caller must have no threads.
annulus::Result<NetworkRound> run_network_round(const WorkloadOptions& options,
                                                std::uint32_t peak_outstanding,
                                                std::span<const NetworkStep> steps);

}  // namespace annulus::bench
