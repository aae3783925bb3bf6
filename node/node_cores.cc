// Where the stages of nodes run: the core plan of a process, and its threads.
#include <algorithm>
#include <cstdio>

#include "node/node.h"

namespace annulus::tools {

using dataplane::Stage;

namespace {

/// Relative work of a stage: what executes and what speaks to clients outweighs what orders.
std::uint32_t weight(const std::string& stage) {
  return dataplane::role_of(stage) == "worker" || stage == "client" || stage == "proxy" ? 3 : 2;
}

Result<dataplane::CorePlan> plan_stages(const ProcessConfig& process,
                                        const std::vector<dataplane::Placement>& placements,
                                        const dataplane::Host& host) {
  dataplane::CoreMap map;
  for (const auto& [role, list] : process.cores) {
    if (list == "auto") continue;
    auto cpus = dataplane::parse_cpu_list(list);
    if (!cpus) return cpus.error();
    map.roles[role] = std::move(cpus).value();
  }
  if (process.idle != "auto") {
    const auto idle = dataplane::parse_idle_policy(process.idle);
    if (!idle) return idle.error();
    map.idle = idle.value();
  }
  return dataplane::plan_cores(map, placements, host);
}

}  // namespace

std::uint32_t workers_of(const ProcessConfig& process, const NodeConfig& node) {
  const auto* const mode = statemachine::find_execution_mode(process.execution);
  if (mode == nullptr || mode->parallelizer == nullptr) return 1;
  for (const std::string& role : {node.name + ".worker", std::string("worker")}) {
    const auto entry = process.cores.find(role);
    if (entry == process.cores.end() || entry->second == "auto") continue;
    const auto cpus = dataplane::parse_cpu_list(entry->second);
    if (!cpus) return 1;  // refused where the stages are placed
    return std::clamp<std::uint32_t>(static_cast<std::uint32_t>(cpus->size()), 1,
                                     statemachine::kWorkersMax);
  }
  return 1;
}

std::vector<Cores::Entry> Cores::entries(const std::vector<std::unique_ptr<Node>>& nodes) {
  std::vector<Entry> entries;
  for (const std::unique_ptr<Node>& node : nodes) {
    for (Stage* stage : node->stages()) entries.push_back({node->name(), stage});
  }
  return entries;
}

Result<std::unique_ptr<Cores>> Cores::plan(std::vector<Entry> entries, const ProcessConfig& process,
                                           const dataplane::Host& host) {
  std::vector<dataplane::Placement> placements;
  for (const Entry& entry : entries) {
    placements.push_back({entry.node, entry.stage->name(), weight(entry.stage->name())});
  }
  const Result<dataplane::CorePlan> plan = plan_stages(process, placements, host);
  if (!plan) return plan.error();
  std::unique_ptr<Cores> cores(new Cores);
  cores->text_ = dataplane::to_string(plan.value(), placements);
  for (const dataplane::CorePlan::Core& planned : plan.value().cores) {
    Core core{planned.cpu, planned.stays, nullptr, {}};
    std::vector<Stage*> stages;
    for (const std::uint32_t index : planned.placements) {
      core.entries.push_back(entries[index]);
      stages.push_back(entries[index].stage);
    }
    core.loop = std::make_unique<dataplane::CoreLoop>(
        std::move(stages), dataplane::LoopOptions{.idle = planned.idle}, cores->clock_);
    cores->cores_.push_back(std::move(core));
  }
  return cores;
}

void Cores::add_counters(dataplane::Registry& registry) {
  for (const Core& core : cores_) {
    const std::string name = "cpu" + std::to_string(core.cpu);
    registry.add(name, "core", core.loop->counters());
    registry.add(name, "stall_ns", core.loop->stalls());
    for (const Entry& entry : core.entries) {
      registry.add({entry.node, std::string("stage.") + entry.stage->name(), "cpu",
                    [cpu = core.cpu] { return std::uint64_t{cpu}; }});
    }
  }
}

void Cores::remove_counters(dataplane::Registry& registry) {
  for (const Core& core : cores_) registry.remove("cpu" + std::to_string(core.cpu));
}

void Cores::start() {
  for (const Core& core : cores_) {
    threads_.emplace_back([&core] {
      // Without its own CPU a core still works, only slower: say so and go on.
      const Status placed = core.stays ? dataplane::pin_this_thread(core.cpu)
                                       : dataplane::place_this_thread(core.cpu);
      if (!placed) std::fprintf(stderr, "warning: %s\n", placed.error().message.c_str());
      core.loop->run();
    });
  }
}

void Cores::stop() {
  for (const Core& core : cores_) core.loop->stop();
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
}

Result<std::string> core_plan_text(const ProcessConfig& process, const NodeConfig& node,
                                   const dataplane::Host& host) {
  std::vector<dataplane::Placement> placements;
  switch (node.kind) {
    case NodeKind::kAcceptor:
      placements = {{node.name, "acceptor", weight("acceptor")}};
      break;
    case NodeKind::kReplica:
      placements = {{node.name, "learner", weight("learner")},
                    {node.name, "worker", weight("worker")}};
      for (std::uint32_t i = 2; i <= workers_of(process, node); ++i) {
        placements.push_back({node.name, "worker" + std::to_string(i), weight("worker")});
      }
      break;
    case NodeKind::kProxy:
      placements = {{node.name, "proxy", weight("proxy")}};
      break;
  }
  const Result<dataplane::CorePlan> plan = plan_stages(process, placements, host);
  if (!plan) return plan.error();
  return dataplane::to_string(plan.value(), placements);
}

}  // namespace annulus::tools
