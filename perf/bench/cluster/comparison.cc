#include "perf/bench/cluster/comparison.h"

#include <algorithm>
#include <cstdio>
#include <vector>

#include "perf/bench/result_text.h"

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
  std::string settings;
  for (const auto& [name, value] : comparison.config) {
    settings += (settings.empty() ? "" : ", ") + name + " " + value;
  }
  std::ranges::replace(settings, '_', ' ');
  std::printf("%s\n    %s\n%-14s %20s %20s  ratio, with the range of %u rounds\n",
              comparison.title.c_str(), settings.c_str(), "test",
              ("Annulus, " + comparison.unit).c_str(), ("other, " + comparison.unit).c_str(),
              rounds);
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
    std::printf("%-14s %20s %20s  %.2f (%.2f to %.2f)\n", test.c_str(),
                grouped_text(result.per_second).c_str(), grouped_text(other.median).c_str(),
                ratio.median, ratio.least, ratio.most);
    if (Status recorded = report.record(result); !recorded) return recorded;
  }
  return {};
}

}  // namespace annulus::bench
