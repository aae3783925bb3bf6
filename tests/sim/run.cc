#include "tests/sim/run.h"

#include <algorithm>
#include <cstdio>
#include <span>

#include "tests/sim/checkers/rare_paths.h"
#include "tests/sim/faults/abandoned_merge.h"
#include "tests/sim/faults/clock_scenario.h"
#include "tests/sim/faults/founding_scenario.h"
#include "tests/sim/faults/incidents.h"
#include "tests/sim/faults/lease_scenario.h"
#include "tests/sim/faults/liveness_scenario.h"

namespace annulus::sim {
namespace {

/// Simulated time within which everything must be done once nothing fails any more. Most seeds take
/// milliseconds; a client that found nobody during the faults tries again every quarter second.
constexpr Nanos kHealedLimit = 10 * kSecond;
/// While a member of a dissemination ring is dead, the coordinator sends every member a copy. At
/// 100 Mbit/s those copies alone take 5 s.
constexpr Nanos kSlowRingLimit = 20 * kSecond;
constexpr Nanos kSettling = 2 * kMillisecond;
constexpr Nanos kGiveUpLimit = 3 * kSecond;
constexpr Nanos kFaultsLimit = 60 * kSecond;

void collect(const dataplane::Registry& registry, RunReport& report) {
  for (const auto& group : registry.groups()) {
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      const std::string name = group.stage + "." + group.names[i];
      if (name != kHostCycles) report.counters[name] += group.values[i].get();
    }
  }
}

}  // namespace

std::uint64_t RunReport::faults_total() const {
  std::uint64_t sum = 0;
  for (const std::uint64_t count : faults) sum += count;
  return sum;
}

bool RunReport::rolled_back() const {
  const auto found = counters.find("worker.rolled_back");
  return found != counters.end() && found->second != 0;
}

bool report_rollbacks(std::uint64_t rolled_back, std::uint64_t seeds) {
  const bool is_enough = seeds < kSeedsForRarePaths || 10 * rolled_back >= seeds;
  std::printf("writes were rolled back in %llu of %llu seeds (%.0f %%)%s\n",
              static_cast<unsigned long long>(rolled_back), static_cast<unsigned long long>(seeds),
              100.0 * static_cast<double>(rolled_back) /
                  static_cast<double>(std::max<std::uint64_t>(seeds, 1)),
              is_enough ? "" : ", which is TOO FEW");
  return is_enough;
}

bool report_rare_paths(const RunOptions& mode, const std::map<std::string, std::uint64_t>& counters,
                       std::uint64_t seeds) {
  using Paths = std::span<const RarePath>;
  bool has_all = true;
  const Paths paths = mode.everything ? Paths(kEverythingPaths)
                      : mode.tags     ? Paths(kTagPaths)
                      : mode.gateways ? Paths(kGatewayPaths)
                                      : Paths(kRarePaths);
  for (const RarePath& path : paths) {
    const auto found = counters.find(path.counter);
    const unsigned long long count = found == counters.end() ? 0 : found->second;
    std::printf("  %-48s %llu%s\n", path.what, count, count == 0 ? "  NEVER" : "");
    has_all &= count != 0;
  }
  return has_all || seeds < (mode.own_plans() != 0 ? kSeedsForEverythingPaths : kSeedsForRarePaths);
}

namespace {

/// Everything that a seed decides before the first poll.
struct Scene {
  explicit Scene(const RunOptions& options)
      : rng(options.seed),
        plan(options.liveness     ? draw_liveness_plan(rng)
             : options.everything ? draw_everything_plan(rng)
             : options.tags       ? draw_tags_plan(rng)
             : options.gateways   ? draw_gateways_plan(rng)
                                  : draw_plan(rng)),
        world(rng.next() ^ options.schedule * 0x9e3779b97f4a7c15ull, plan.packet_bytes_max),
        cluster(world, plan, options.liveness ? liveness_load(plan) : load(options), rng.fork()) {
    if (options.liveness) return;
    FaultOptions wanted;
    wanted.durable = plan.durable;
    wanted.damaged = plan.damaged;
    if (plan.durable) wanted.weights = kUsualDiskFaults;
    if (options.mix) wanted.weights = draw_weights(rng, plan.durable);
    wanted.count = options.tags ? options.faults / 4 : options.faults;
    wanted.ends = cluster.machines().ends();
    wanted.changes = plan.changes;
    wanted.strands_replicas = plan.strands_replicas;
    wanted.node_ends = cluster.machines().node_ends();
    wanted.stages = cluster.hosts().layout().stages;
    wanted.acceptors = cluster.machines().acceptor_count();
    wanted.replicas = cluster.machines().replica_count();
    wanted.executing_stages = cluster.hosts().layout().executing_stages;
    wanted.nodes = cluster.hosts().layout().nodes;
    wanted.returning = cluster.machines().returning_nodes();
    faults = plan_faults(rng, wanted);
  }
  static LoadPlan load(const RunOptions& options) {
    // The operator who changes the tag rules adds commands and faults to each change.
    if (options.tags) return {.commands = options.commands / 10, .duration = 40 * kMillisecond};
    // The other clients only keep the cluster busy beside the gateways.
    if (options.gateways)
      return {.commands = options.commands / 10, .duration = 100 * kMillisecond};
    return {.commands = options.commands,
            .raw_values = options.commands / 20,
            .duration = options.faults * FaultOptions{}.gap_max / 2};
  }
  std::vector<Fault> chosen(const std::vector<std::uint32_t>& only) const {
    if (only.empty()) return faults;
    std::vector<Fault> some;
    for (const std::uint32_t number : only) {
      if (number < faults.size()) some.push_back(faults[number]);
    }
    return some;
  }

  Rng rng;
  ClusterPlan plan;
  World world;
  Cluster cluster;
  std::vector<Fault> faults;
};

/// Faults first; then, with everything well that has not crashed, all must be done in bounded time.
Nanos run_phases(Scene& scene, const RunOptions& options) {
  World& world = scene.world;
  Cluster& cluster = scene.cluster;
  world.set_faults(scene.chosen(options.only));
  world.set_fault_handler([&](const Fault& fault) { cluster.on_fault(fault); });
  if (options.liveness) {
    LivenessScenario(world, cluster, scene.plan, scene.rng.fork()).run();
  } else {
    // The changes of the tag rules plan further faults, which a healed world would ignore.
    if (options.tags) world.run([&] { return cluster.tag_changes_done(); }, kSecond);
    world.run([&] { return world.faults_over(); }, kFaultsLimit);
  }
  world.heal();
  cluster.restart_all();
  const Nanos healed = world.now();
  world.trace().note(healed, "everything is well that has not crashed");
  if (world.failure().failed()) return healed;
  const auto finished = [&] { return cluster.clients_done() && cluster.caught_up(); };
  const ClusterPlan& plan = scene.plan;
  const bool slow_ring = plan.dissemination == consensus::Dissemination::kRing &&
                         plan.links != Links::kNone && plan.slow_megabits_per_second <= 100;
  if (!world.run(finished, healed + (slow_ring ? kSlowRingLimit : kHealedLimit))) {
    world.failure().set(
        "liveness: " + std::to_string((world.now() - healed) / kMillisecond) +
        " ms after the last fault there is work left:" + cluster.describe_unfinished());
  }
  // The cluster is not at rest until links have delivered what they relay, or have given up.
  const Nanos give_up_by = world.now() + kGiveUpLimit;
  while (cluster.relays_pending() && world.now() < give_up_by && !world.failure().failed()) {
    world.run([] { return false; }, world.now() + 50 * kMillisecond);
    world.run(finished, give_up_by);
  }
  // What has waited for the last value, as reads do, is only now handed on.
  world.run([] { return false; }, world.now() + kSettling);
  // And something may have been ordered meanwhile, such as the end of a session.
  world.run(finished, world.now() + kHealedLimit);
  if (!world.failure().failed()) cluster.check_end();
  return healed;
}

}  // namespace

std::uint32_t planned_faults(const RunOptions& options) {
  return static_cast<std::uint32_t>(Scene(options).faults.size());
}

RunReport run_seed(const RunOptions& options) {
  if (options.clocks) return run_clocks(options);
  if (options.leases) return run_leases(options);
  if (options.founding) return run_founding(options);
  RunReport report;
  report.seed = options.seed;
  Scene scene(options);
  World& world = scene.world;
  Cluster& cluster = scene.cluster;
  report.plan = scene.plan.describe();
  if (options.tell) world.trace().tell();
  const Nanos healed = run_phases(scene, options);

  collect(cluster.hosts().registry(), report);
  report.failure = world.failure().what();
  const bool is_ordinary = !options.liveness && options.own_plans() == 0;
  if (report.failure.empty() && is_ordinary) {
    report.failure = run_incident(options.seed, options.schedule);
  }
  report.trace_hash = world.trace().hash();
  report.trace_events = world.trace().events();
  report.simulated = world.now();
  report.healed = world.now() - healed;
  report.polls = world.polls();
  for (std::size_t i = 0; i < report.faults.size(); ++i) {
    report.faults[i] = world.faults_begun(static_cast<FaultKind>(i));
  }
  for (std::size_t i = 0; i < static_cast<std::size_t>(NetworkEvent::kCount); ++i) {
    const auto event = static_cast<NetworkEvent>(i);
    report.counters[std::string("network.") + to_string(event)] = world.network().count(event);
  }
  cluster.count(report.counters);
  report.commands = cluster.hosts().history().completed;
  // It comes last, so that its idle time is not among the figures.
  if (report.failure.empty() && is_ordinary && has_abandoned_merge(scene.plan)) {
    run_abandoned_merge(world, scene.plan, cluster.hosts());
    report.failure = world.failure().what();
  }
  world.trace().note(world.now(), report.failure.empty() ? "done" : report.failure);
  report.transcript = world.trace().notes();
  return report;
}

}  // namespace annulus::sim
