#include "perf/bench/cluster/comparison.h"

#include <cstdio>
#include <vector>

namespace annulus::bench {
namespace {

using RatesByRound = std::map<std::string, std::vector<double>>;

Status add_round(const std::function<annulus::Result<Rates>()>& run, RatesByRound& rounds) {
  const auto rates = run();
  if (!rates) return rates.error();
  for (const auto& [test, rate] : *rates) rounds[test].push_back(rate);
  return {};
}

}  // namespace

Status run_comparison(const Comparison& comparison, std::uint32_t rounds, Report& report) {
  std::printf("%s\n   ", comparison.title.c_str());
  for (const auto& [name, value] : comparison.config)
    std::printf(" %s=%s", name.c_str(), value.c_str());
  std::printf("\n%-14s %12s %12s  ratio, with the range of %u rounds\n", comparison.unit.c_str(),
              "Annulus", "other", rounds);
  std::fflush(stdout);
  RatesByRound ours;
  RatesByRound theirs;
  for (std::uint32_t round = 0; round < rounds; ++round) {
    if (Status added = add_round(comparison.run_other, theirs); !added) return added;
    if (Status added = add_round(comparison.run_annulus, ours); !added) return added;
  }
  for (const auto& [test, rates] : ours) {
    if (rates.size() != rounds || theirs[test].size() != rounds) {
      return Error{"some rounds have no figure for " + test};
    }
    const Spread ratio = spread_of_ratios(rates, theirs[test]);
    const Spread other = spread_of(theirs[test]);
    Result result{.experiment = comparison.experiment,
                  .label = comparison.title + ": " + test,
                  .config = comparison.config,
                  .per_second = spread_of(rates).median,
                  .unit = comparison.unit,
                  .has_latency = false};
    note(result, "ratio", ratio);
    note(result, "other_per_second", other);
    const bool is_met = ratio.median >= comparison.wanted_ratio;
    std::printf("%-14s %12.0f %12.0f  %.2f (%.2f to %.2f), %s the target of %.1f\n", test.c_str(),
                result.per_second, other.median, ratio.median, ratio.least, ratio.most,
                is_met ? "meets" : "misses", comparison.wanted_ratio);
    if (Status recorded = report.record(result); !recorded) return recorded;
  }
  return {};
}

}  // namespace annulus::bench
