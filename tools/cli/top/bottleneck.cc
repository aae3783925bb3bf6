#include "tools/cli/top/bottleneck.h"

#include <algorithm>
#include <cmath>

#include "dataplane/core_map.h"

namespace annulus::tools {
namespace {

constexpr double kSaturated = 0.8;
/// A stage would gain from a CPU of its own if others take more than this of the shared one.
constexpr double kNeighbourShare = 0.15;

std::string percent_text(double share) { return std::to_string(std::lround(100 * share)) + " %"; }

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
  if (role == "learner" && lacks("storage")) {
    return "If it writes checkpoints, name a CPU for storage in [cores], which takes them over.";
  }
  if (role == "client") return "Spread the load over more clients.";
  return "It has one thread. A larger mtu or batch_commands makes each command cheaper for it.";
}

}  // namespace

std::vector<std::string> describe_bottleneck(std::span<const StageLoad> stages) {
  if (stages.empty()) return {};
  const auto core_busy = [&](const StageLoad& stage) {
    double sum = 0;
    for (const StageLoad& other : stages) {
      if (other.process == stage.process && other.cpu == stage.cpu) sum += other.busy;
    }
    return sum;
  };
  const StageLoad& busiest = *std::ranges::max_element(stages, {}, [&](const StageLoad& stage) {
    return std::pair{core_busy(stage), stage.busy};
  });
  const double core = core_busy(busiest);
  const std::string name = busiest.node + "." + busiest.stage;
  const std::string cpu = "CPU " + std::to_string(busiest.cpu);
  if (core < kSaturated) {
    return {"No stage here is the limit: " + cpu + ", with " + name + ", is the busiest at " +
            percent_text(core) + "."};
  }
  const std::string limit =
      "The limit is " + name + ", which is busy " + percent_text(busiest.busy);
  if (core - busiest.busy > kNeighbourShare) {
    return {limit + " on " + cpu + ", where other stages take " +
                percent_text(core - busiest.busy) + ".",
            "Give " + dataplane::role_of(busiest.stage) + " a CPU of its own in [cores]."};
  }
  return {limit + " on " + cpu + ".", advice_for(busiest, stages)};
}

}  // namespace annulus::tools
