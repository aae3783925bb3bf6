// Measures what a client notices of a disruption, such as a killed or a restarted server. It sends
// a steady load through a proxy, and finds the gaps in the replies.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/result.h"
#include "perf/bench/report.h"

namespace annulus::bench {

/// By the nearest rank: of few values the 99th percentile is the greatest.
double quantile_of(std::vector<double> values, double at);
LatencyFigures latency_figures(const std::vector<double>& took_us);

struct Disruption {
  std::uint16_t port = 0;  // of a proxy on loopback
  std::uint32_t rate = 0;  // commands per second
  Nanos load_before = 0;
  Nanos load_after = 0;
  std::function<Status()> disrupt;
};

/// The latencies have an entry for each command, and the others one for each disruption.
struct DisruptionFigures {
  std::vector<double> took_us;
  std::vector<double> gaps_ms;
  std::vector<double> stalls_ms;  // of this machine
};

/// Appends to `figures`. Fails if a write gets no reply or an error, or if one is lost.
Status measure_disruption(const Disruption& plan, DisruptionFigures& figures);

}  // namespace annulus::bench
