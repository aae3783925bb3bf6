// The replicated B-tree beside an unreplicated map of the same records.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>

#ifdef ANNULUS_ABSL
#include <absl/container/btree_map.h>
#endif

#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kRangeEntries = 1'000;

Status run_replicated(const WorkloadOptions& options, Report& report) {
  auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  Result inserts = rig.inserts();
  inserts.label = "replicated inserts";
  if (Status added = report.add(inserts); !added) return added;
  auto ranges = rig.measure({.update = 0, .scan = 100});
  if (!ranges) return ranges.error();
  ranges->label = "replicated ranges of 1,000";
  if (Status finished = rig.finish(ranges.value()); !finished) return finished;
  return report.add(ranges.value());
}

#ifdef ANNULUS_ABSL
/// Function calls of one thread: no client, no order, no copy elsewhere.
Status run_alone(const WorkloadOptions& options, Report& report) {
  const std::uint64_t keys = options.load.keys;
  absl::btree_map<std::uint64_t, std::uint64_t> map;
  Result result;
  result.experiment = options.experiment;
  result.label = "absl::btree_map inserts";
  result.has_latency = false;
  result.config = {{"keys", std::to_string(keys)}, {"value_bytes", "8"}, {"mode", "one thread"}};
  tools::Stopwatch watch;
  for (std::uint64_t record = 0; record < keys; ++record) map.emplace(btree_key(record), ~record);
  result.per_second = static_cast<double>(map.size()) / watch.seconds();
  if (Status added = report.add(result); !added) return added;

  // Entries are copied out, as a reply has to.
  std::vector<std::pair<std::uint64_t, std::uint64_t>> reply(kRangeEntries);
  Random random(options.load.seed);
  std::uint64_t ranges = 0;
  std::uint64_t entries = 0;
  watch = {};
  while (watch.seconds() < options.seconds) {
    auto at = map.lower_bound(btree_key(random.below(keys)));
    std::uint32_t count = 0;
    for (; count < kRangeEntries && at != map.end(); ++at) reply[count++] = *at;
    if (reply[0].second != ~btree_record(reply[0].first)) {
      return Error{"absl::btree_map lost a value"};
    }
    entries += count;
    ++ranges;
  }
  const double seconds = watch.seconds();
  result.label = "absl::btree_map ranges of 1,000";
  result.per_second = static_cast<double>(ranges) / seconds;
  result.extra["entries_scanned_per_second"] = static_cast<double>(entries) / seconds;
  return report.add(result);
}
#else
Status run_alone(const WorkloadOptions&, Report&) {
  std::printf("btree absl::btree_map: absl not built in (libabsl-dev)\n");
  return {};
}
#endif

}  // namespace

Experiment btree_experiment() {
  const auto options = std::make_shared<WorkloadOptions>();
  options->experiment = "btree";
  options->warmup = 1;
  LoadOptions& load = options->load;
  load.service = ServiceKind::kBtree;
  load.keys = 10'000'000;
  load.scan_entries_max = kRangeEntries;
  return {"btree",
          "Insert 10 M keys into the replicated B-tree, then read ranges of 1,000 entries; "
          "compared with an unreplicated absl::btree_map",
          "50 s",
          [options](CLI::App& app) {
            app.add_option("--keys", options->load.keys, "Number of keys")
                ->check(CLI::Range(2, 1'000'000'000));
            app.add_option("--seconds", options->seconds, "Seconds to measure range reads");
            app.add_option("--warmup", options->warmup, "Seconds of range reads before measuring");
          },
          [options](Report& report) -> Status {
            if (Status done = run_replicated(*options, report); !done) return done;
            return run_alone(*options, report);
          }};
}

}  // namespace annulus::bench
