// Lets two running systems take turns at each workload of `annulus bench cluster`. It prints a
// table, records the results, and draws the chart.
#pragma once

#include <array>
#include <map>
#include <string>
#include <vector>

#include "node/server/process/signals.h"
#include "perf/bench/cluster/measured_system.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct RoundOptions {
  std::uint32_t keys = 100'000;
  double seconds = 2;
  double warmup = 0.5;
};

struct Contender {
  std::string name;
  std::map<std::string, std::string> config;
  const MeasuredSystem& system;
};

struct WorkloadComparison {
  std::array<Contender, 2> contenders;  // Annulus is the first.
  std::vector<std::string> names;       // of the workloads to run; empty for all
  std::uint32_t rounds = 0;
  RoundOptions round;
  std::uint32_t log_mb = 0;  // of each acceptor
  std::string svg_path;      // may be empty
};

/// Fails if a reply is wrong, if a replica lacks a write, or on a signal.
Status compare_workloads(const WorkloadComparison& comparison, const tools::StopSignals& signals,
                         Report& report);

}  // namespace annulus::bench
