#include "node/server/health/bottleneck.h"

#include <algorithm>

#include "dataplane/core_map.h"
#include "node/server/health/units.h"

namespace annulus::tools {
namespace {

constexpr double kSaturated = 0.8;
/// A stage would gain from a CPU of its own if others take more than this of the shared one.
constexpr double kNeighbourShare = 0.15;
/// A thread that gets less time than this may find work in every turn even under a light load.
constexpr double kStarvedBusyMin = 0.25;
constexpr double kNeverIdleTurns = 0.9;
constexpr double kBlockingBusyMin = 0.4;
constexpr double kLongTurnSeconds = 0.02;

std::string advice_for(const StageLoad& busiest, std::span<const StageLoad> stages) {
  const std::string role = dataplane::role_of(busiest.stage);
  const bool has_idle_peer = std::ranges::any_of(stages, [&](const StageLoad& other) {
    return other.node == busiest.node && dataplane::role_of(other.stage) == role &&
           other.busy < busiest.busy / 2;
  });
  if (role == "proxy") {
    return has_idle_peer ? "Its other threads have less to do, so use more connections."
                         : "Raise proxy_threads in [process], or use more proxies.";
  }
  if (busiest.stage == "worker" && has_idle_peer) {
    return "The first worker also sequences all batches, so raise batch_commands or look for hot "
           "keys.";
  }
  if (role == "worker") {
    return has_idle_peer ? "Its other workers have less to do, so a few keys have most of the load."
                         : "Name more CPUs for worker in [cores].";
  }
  const auto lacks = [&](const char* other_role) {
    return std::ranges::none_of(stages, [&](const StageLoad& other) {
      return other.node == busiest.node && other.stage == other_role;
    });
  };
  if (role == "acceptor" && lacks("transport")) {
    return "Name a CPU for transport in [cores], which takes over its cipher and its packets.";
  }
  if (role == "learner") {
    const std::string advice =
        "If it sends long replies over DPDK, name CPUs for sender in [cores]" +
        (lacks("transport") ? ", and then one for \"" + busiest.node + ".transport\". " : ". ");
    return advice + (lacks("storage")
                         ? "If it writes checkpoints, name a CPU for storage in [cores]."
                         : "A larger mtu or batch_commands makes each command cheaper.");
  }
  if (role == "transport" || role == "sender") {
    return "With DPDK, name more CPUs for sender in [cores], which share the sending among them. A "
           "larger mtu makes each command cheaper.";
  }
  if (role == "client") return "Spread the load over more clients.";
  return "It has one thread. A larger mtu or batch_commands makes each command cheaper for it.";
}

}  // namespace

std::vector<StageLoad> stage_loads(const Period& period) {
  constexpr std::string_view kPrefix = "stage.";
  std::vector<StageLoad> loads;
  for (const auto& [key, cpu] : period.now.values) {
    if (key.name != "cpu" || !key.stage.starts_with(kPrefix)) continue;
    StageLoad& load =
        loads.emplace_back(StageLoad{key.node, key.stage.substr(kPrefix.size()), cpu});
    const FigureKey turns{key.node, key.stage, "turns"};
    // A turn counts when it ends. A batch of scripts can make one last for the whole period.
    const bool is_in_one_turn = period.seconds() >= 1 && period.now.value(turns) != 0 &&
                                period.growth(turns) == 0 &&
                                dataplane::role_of(load.stage) == "worker";
    const double cycles = period.rate({key.node, key.stage, "useful_cycles"});
    load.busy = is_in_one_turn ? 1 : std::min(cycles / period.now.cycles_per_second, 1.0);
    const double useful_turns = period.rate({key.node, key.stage, "useful_turns"});
    load.is_never_idle = useful_turns > kNeverIdleTurns * period.rate(turns);
    load.blocks_cpu = load.busy >= std::max(kBlockingBusyMin, useful_turns * kLongTurnSeconds);
  }
  std::ranges::stable_sort(loads, {}, &StageLoad::cpu);
  return loads;
}

std::optional<Finding> describe_bottleneck(std::span<const StageLoad> stages) {
  if (stages.empty()) return {};
  const auto core_busy = [&](const StageLoad& stage) {
    double sum = 0;
    for (const StageLoad& other : stages) sum += other.cpu == stage.cpu ? other.busy : 0;
    return sum;
  };
  const StageLoad& busiest = *std::ranges::max_element(stages, {}, [&](const StageLoad& stage) {
    return std::pair{core_busy(stage), stage.busy};
  });
  const double core = core_busy(busiest);
  const std::string name = busiest.node + "." + busiest.stage;
  const std::string cpu = "CPU " + std::to_string(busiest.cpu);
  if (!busiest.blocks_cpu && core < (busiest.is_never_idle ? kStarvedBusyMin : kSaturated)) {
    return Finding{Finding::Level::kNote, "none",
                   "Nothing here is the limit: " + cpu + ", with " + name + ", is busiest at " +
                       percent_text(core) + "."};
  }
  Finding limit{
      Finding::Level::kLimit, "stage",
      "The limit is " + name + ", which is busy " + percent_text(busiest.busy) + " on " + cpu,
      advice_for(busiest, stages)};
  if (core < kSaturated && !busiest.blocks_cpu) {
    limit.advice = "Other processes take the rest of that CPU, so give this one CPUs of its own.";
  } else if (core - busiest.busy > kNeighbourShare) {
    limit.text += ", where other stages take " + percent_text(core - busiest.busy);
    limit.advice = "Give " + dataplane::role_of(busiest.stage) + " a CPU of its own in [cores].";
  }
  limit.text += ".";
  return limit;
}

}  // namespace annulus::tools
