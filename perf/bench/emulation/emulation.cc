#include "perf/bench/emulation/emulation.h"

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <map>
#include <span>

#include "dataplane/background/memory_releaser.h"
#include "perf/bench/emulation/emulated_cluster.h"
#include "perf/bench/harness/counter_values.h"
#include "perf/bench/harness/forked.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::bench {
namespace {

/// What the cluster and its clients have counted until some moment.
struct Totals {
  explicit Totals(EmulatedCluster& cluster)
      : time(cluster.runner().now()),
        packets_dropped(cluster.packets_dropped()),
        background_page_faults(page_faults_of_other_threads()),
        counters(cluster.registry()) {
    for (const auto& load : cluster.loads()) {
      commands += load->counters()[LoadCounter::kCommands].get();
      latency.merge(load->latency().snapshot());
    }
    for (const auto& placed : cluster.stages()) stage_times.push_back(useful_time(*placed.stage));
  }

  Nanos time;
  std::uint64_t packets_dropped;
  std::uint64_t background_page_faults;
  CounterValues counters;
  std::uint64_t commands = 0;
  dataplane::Histogram::Snapshot latency;
  std::vector<Nanos> stage_times;
};

EmulatedFigures::Name figure_name(const std::string& text) {
  EmulatedFigures::Name name{};
  text.copy(name.data(), name.size() - 1);
  return name;
}

Status expect_right_replies(const EmulatedCluster& cluster) {
  std::uint64_t wrong = 0;
  std::uint64_t failed = 0;
  for (const auto& load : cluster.loads()) {
    wrong += load->counters()[LoadCounter::kWrong].get();
    failed += load->counters()[LoadCounter::kFailed].get();
  }
  if (wrong + failed == 0) return {};
  return Error{std::to_string(wrong) + " replies were wrong and " + std::to_string(failed) +
               " commands failed: the run is void"};
}

Status settle(EmulatedCluster& cluster) {
  CoreRunner& runner = cluster.runner();
  const Nanos until = runner.now() + 20 * kSecond;
  do {
    if (runner.now() > until) return Error{"after 20 s there are commands without a reply"};
    runner.run_for(kMillisecond);
    if (Status right = expect_right_replies(cluster); !right) return right;
  } while (!std::ranges::all_of(cluster.loads(), &CheckedLoad::settled));
  return {};
}

/// Real threads are not interrupted for the slices.
void run_round(EmulatedCluster& cluster, const EmulationOptions& options, LimitFinder& limits) {
  CoreRunner& runner = cluster.runner();
  const auto length = static_cast<Nanos>(options.round_seconds * kSecond);
  const bool is_real = options.placement == EmulationOptions::Placement::kTwoRealCores;
  const Nanos slice = is_real ? length : LimitFinder::kSlice;
  for (Nanos left = length; left > 0; left -= slice) {
    const Nanos begun_at = runner.now();
    runner.run_for(std::min(left, slice));
    limits.add_slice(runner.now() - begun_at, cluster.resources());
    // A server's thread does this once a second, and a real second is much less than an emulated
    // one.
    if (begun_at / kSecond != runner.now() / kSecond) dataplane::ReleasableBlocks::release_all();
  }
}

void note_limit(const LimitFinder& limits, const EmulationOptions& options,
                EmulatedFigures& figures) {
  std::string limit = limits.limit();
  if (limit.empty()) limit = options.load.outstanding == 1 ? "the round trip" : "a window";
  figures.limit = figure_name(limit);
  figures.core_share = limits.busiest_share(Resource::Kind::kCore);
  figures.link_share = limits.busiest_share(Resource::Kind::kLink);
  figures.disk_share = limits.busiest_share(Resource::Kind::kDisk);
}

void find_role_costs(const EmulatedCluster& cluster, const Totals& before, const Totals& after,
                     EmulatedFigures& figures) {
  std::map<std::string, std::map<std::string, EmulatedFigures::Role>> roles;  // then by machine
  for (std::size_t i = 0; i < cluster.stages().size(); ++i) {
    const std::string& machine = cluster.stages()[i].machine;
    const dataplane::Stage* const stage = cluster.stages()[i].stage;
    const std::string name = dataplane::role_of(stage->name());
    EmulatedFigures::Role& role = roles[name][name == "client" ? "" : machine];
    const auto time = static_cast<double>(after.stage_times[i] - before.stage_times[i]);
    role.name = figure_name(name);
    ++role.threads;
    role.ns_per_command += time / static_cast<double>(after.commands - before.commands);
    role.busiest_share =
        std::max(role.busiest_share, time / static_cast<double>(after.time - before.time));
  }
  for (std::size_t next = 0; const auto& [name, machines] : roles) {
    const auto cost = [](const auto& entry) { return entry.second.ns_per_command; };
    figures.roles.at(next++) = std::ranges::max_element(machines, {}, cost)->second;
  }
}

/// `turns` are in the order of the cluster's stages.
void add_turns(const EmulatedCluster& cluster, std::span<const TurnFigures> turns,
               const Totals& before, const Totals& after, EmulatedFigures& figures) {
  const double seconds = static_cast<double>(after.time - before.time) / kSecond;
  figures.page_faults_per_second =
      static_cast<double>(after.background_page_faults - before.background_page_faults) / seconds;
  for (std::size_t i = 0; i < turns.size(); ++i) {
    const std::string name = dataplane::role_of(cluster.stages()[i].stage->name());
    auto& role = *std::ranges::find(figures.roles, figure_name(name), &EmulatedFigures::Role::name);
    const double faults = static_cast<double>(turns[i].page_faults) / seconds;
    role.longest_turn = std::max(role.longest_turn, turns[i].longest);
    role.long_turns_per_second += static_cast<double>(turns[i].long_turns) / seconds;
    role.page_faults_per_second += faults;
    if (name != "client") figures.page_faults_per_second += faults;
  }
}

void print_counter_growth(const Totals& before, const Totals& after) {
  for (std::size_t i = 0; const auto& [node, stage, name, count] : after.counters.all()) {
    const auto growth = static_cast<long long>(count - before.counters.all().at(i++).count);
    if (growth == 0) continue;
    std::printf("%s %s.%s %lld\n", node.c_str(), stage.c_str(), name.c_str(), growth);
  }
  std::fflush(stdout);
}

/// The replicas make a cut once the order has rested for a second, so the restart replays nothing.
Status measure_restart(EmulatedCluster& cluster, EmulatedFigures& figures) {
  CoreRunner& runner = cluster.runner();
  runner.run_for(3 * kSecond / 2);
  dataplane::Registry registry;
  if (Status restarted = cluster.restart_replica(registry); !restarted) return restarted;
  Nanos begun_at = kNever;
  for (const Nanos until = runner.now() + 20 * kSecond; runner.now() < until;) {
    runner.run_for(kMillisecond / 2);
    const CounterValues counters(registry);
    figures.loaded_bytes = counters.sum("loader", "bytes_from_disk");
    // The loader pauses after the first few classes, for which clients may be waiting.
    const std::uint64_t bytes_to_load = counters.sum("loader", "bytes_to_load");
    if (begun_at == kNever || figures.loaded_bytes < bytes_to_load / 50) begun_at = runner.now();
    figures.load_time = runner.now() - begun_at;
    if (counters.sum("worker", "states_installed") != 0) return cluster.expect_equal_replicas();
  }
  return Error{"the replica has loaded no checkpoint within 20 s; raise --keys"};
}

Status time_batches(EmulatedCluster& cluster, const EmulationOptions& options,
                    const TimedBatches& batches, EmulatedFigures& figures) {
  Load* const load = cluster.loads().front()->generator();
  CHECK(load != nullptr);
  for (std::size_t i = 0; i < batches.size(); ++i) {
    SpeculationWindows windows;
    load->set_windows(&windows);
    load->set_outstanding_max(batches[i]);
    load->set_phase(Load::Phase::kRunning);
    cluster.runner().run_for(static_cast<Nanos>(options.timed_seconds * kSecond));
    load->set_phase(Load::Phase::kIdle);
    const Status rested = settle(cluster);
    load->set_windows(nullptr);
    if (!rested) return rested;
    figures.timed_batches[i] = windows.cycles();
  }
  return {};
}

Status measure_point(EmulatedCluster& cluster, const EmulationOptions& options,
                     EmulatedFigures& figures) {
  if (Status opened = settle(cluster); !opened) return opened;
  // Native clients share their keys, and each Redis client has its own.
  const std::size_t loaders = options.load.uses_redis_port() ? cluster.loads().size() : 1;
  for (std::size_t i = 0; i < loaders; ++i) cluster.loads()[i]->set_phase(Load::Phase::kLoading);
  if (Status loaded = settle(cluster); !loaded) return loaded;
  for (const auto& load : cluster.loads()) load->set_phase(Load::Phase::kRunning);
  cluster.runner().run_for(static_cast<Nanos>(options.warmup_seconds * kSecond));
  const bool restarts_under_load = options.restarts_replica && options.rate != 0;
  dataplane::Registry of_restarted;
  if (restarts_under_load) {
    if (Status restarted = cluster.restart_replica(of_restarted); !restarted) return restarted;
  }
  cluster.take_turn_figures();
  const Totals first(cluster);
  Totals last = first;
  LimitFinder limits(cluster.resources());
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    run_round(cluster, options, limits);
    const Totals before = std::exchange(last, Totals(cluster));
    figures.per_second.at(round) = 1e9 * static_cast<double>(last.commands - before.commands) /
                                   static_cast<double>(last.time - before.time);
    figures.p999_us.at(round) = latency_figures(last.latency.since(before.latency)).p999_us;
  }
  const std::vector<TurnFigures> turns = cluster.take_turn_figures();
  for (const auto& load : cluster.loads()) load->set_phase(Load::Phase::kIdle);
  if (Status rested = settle(cluster); !rested) return rested;
  if (options.timed_batches) {
    if (Status timed = time_batches(cluster, options, *options.timed_batches, figures); !timed) {
      return timed;
    }
  }
  if (Status equal = cluster.expect_equal_replicas(); !equal) return equal;
  if (last.commands == first.commands) return Error{"no command was answered; raise --seconds"};
  figures.latency = latency_figures(last.latency.since(first.latency));
  figures.packets_dropped = last.packets_dropped - first.packets_dropped;
  note_limit(limits, options, figures);
  find_role_costs(cluster, first, last, figures);
  add_turns(cluster, turns, first, last, figures);
  if (options.prints_counters) print_counter_growth(first, last);
  return options.restarts_replica && !restarts_under_load ? measure_restart(cluster, figures)
                                                          : Status();
}

}  // namespace

annulus::Result<EmulatedFigures> emulate(const EmulationOptions& options) {
  const tools::ScratchDirectory scratch;
  if (scratch.path().empty()) {
    return Error{std::string("cannot create a directory in $TMPDIR or /tmp: ") +
                 std::strerror(errno)};
  }
  EmulatedFigures figures;
  // Only the child makes it, and exits without the time that its destruction would take.
  std::unique_ptr<EmulatedCluster> cluster;
  const auto work = [&]() -> Status {
    cluster = std::make_unique<EmulatedCluster>(options);
    if (Status started = cluster->start(scratch.path()); !started) return started;
    return measure_point(*cluster, options, figures);
  };
  if (Status done = run_forked(work, &figures); !done) return done.error();
  return figures;
}

}  // namespace annulus::bench
