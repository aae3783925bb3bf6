// Prints the results of `annulus bench cluster --part costs`, and records them in its report.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "perf/bench/cluster/cluster_round.h"
#include "perf/bench/plot.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct SystemFigures {
  std::string name;
  std::map<std::string, std::string> config;
  std::vector<RoundFigures> rounds;
  std::optional<CopiedBytes> copied;
};

/// The first system is Annulus, and the second is the single server that its targets refer to. All
/// have the same number of rounds. The curves of latency are added to `panels`.
Status report_cluster(const std::vector<SystemFigures>& systems, Report& report,
                      std::vector<Panel>& panels);

}  // namespace annulus::bench
