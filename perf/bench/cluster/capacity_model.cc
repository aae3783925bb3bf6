#include "perf/bench/cluster/capacity_model.h"

namespace annulus::bench {
namespace {

bool can_have_several_threads(const std::string& stage) {
  return stage == "worker" || stage == "proxy";
}

}  // namespace

Capacity model_capacity(const CommandCost& cost, std::uint32_t cores, double gigabits_per_second) {
  Capacity capacity{.limit = "network"};
  for (const auto& [stage, ns] : cost.stage_ns) capacity.threads[stage] = 1;
  const auto thread_ns = [&](const std::string& stage) {
    return cost.stage_ns.at(stage) / capacity.threads.at(stage);
  };
  for (std::size_t used = cost.stage_ns.size() + 1; used < cores; ++used) {
    const std::string* busiest = nullptr;
    for (const auto& [stage, ns] : cost.stage_ns) {
      if (!can_have_several_threads(stage)) continue;
      if (busiest == nullptr || thread_ns(stage) > thread_ns(*busiest)) busiest = &stage;
    }
    if (busiest != nullptr) ++capacity.threads[*busiest];
  }
  double limit_ns = 8 * cost.wire_bytes / gigabits_per_second;
  for (const auto& [stage, ns] : cost.stage_ns) {
    if (thread_ns(stage) <= limit_ns) continue;
    limit_ns = thread_ns(stage);
    capacity.limit = stage;
  }
  capacity.per_second = 1e9 / limit_ns;
  return capacity;
}

}  // namespace annulus::bench
