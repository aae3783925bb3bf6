#include "dataplane/core_map.h"

#include <algorithm>
#include <charconv>
#include <tuple>

#include "dataplane/cpu_quota.h"

namespace annulus::dataplane {
namespace {

/// 0 for the first hardware thread of a physical core, 1 for its sibling, and so on. Only the
/// `allowed` ones count, because a container's cpuset may have just the second thread of a core.
std::uint32_t sibling_rank(std::uint32_t cpu, const std::vector<std::uint32_t>& allowed) {
  std::vector<std::uint32_t> siblings = read_cpu_list(
      "/sys/devices/system/cpu/cpu" + std::to_string(cpu) + "/topology/thread_siblings_list");
  std::erase_if(siblings, [&](std::uint32_t sibling) { return !has_cpu(allowed, sibling); });
  const auto at = std::find(siblings.begin(), siblings.end(), cpu);
  return at == siblings.end() ? 0 : static_cast<std::uint32_t>(at - siblings.begin());
}

/// Which of the stages of one kind that a node has: 0 for "worker", 1 for "worker2".
std::size_t ordinal(const std::string& stage) {
  std::size_t number = 1;
  const std::string digits = stage.substr(role_of(stage).size());
  std::from_chars(digits.data(), digits.data() + digits.size(), number);
  return std::max<std::size_t>(number, 1) - 1;
}

const std::vector<std::uint32_t>* explicit_cpus(const CoreMap& map, const Placement& placement,
                                                std::string& role) {
  const std::string kind = role_of(placement.stage);
  for (const std::string& key : {placement.node + "." + kind, kind}) {
    const auto entry = map.roles.find(key);
    if (entry != map.roles.end() && !entry->second.empty()) {
      role = key;
      return &entry->second;
    }
  }
  return nullptr;
}

Status check_cpu(const std::string& role, std::uint32_t cpu, const Host& host) {
  if (!has_cpu(host.online, cpu)) {
    return Error{"[cores] " + role + ": there is no CPU " + std::to_string(cpu) +
                 "; this machine has " + to_cpu_list(host.online)};
  }
  if (!has_cpu(host.cpus, cpu)) {
    return Error{
        "[cores] " + role + ": this process may not run on CPU " + std::to_string(cpu) +
        ", only on " + to_cpu_list(host.cpus) +
        " (its affinity mask); choose one of these, or widen the mask with taskset or a cpuset"};
  }
  return {};
}

CpuList cpus_without(CpuList cpus, const CpuList& unwanted) {
  std::erase_if(cpus, [&](std::uint32_t cpu) { return has_cpu(unwanted, cpu); });
  return cpus;
}

/// The CPUs over which stages without an entry are spread.
std::vector<std::uint32_t> automatic_cpus(const Host& host,
                                          const std::vector<std::uint32_t>& named) {
  CpuList left = cpus_without(host.near, named);
  if (left.empty()) left = cpus_without(host.cpus, named);
  if (left.empty()) left = host.cpus;
  if (host.quota > 0 && host.quota < static_cast<double>(left.size())) {
    left.resize(std::max<std::size_t>(1, static_cast<std::size_t>(host.quota)));
  }
  // One CPU stays with the clients, the caller's own threads and the kernel: a cluster that polls
  // on all of them delays whom it serves.
  if (host.processes == 1 && named.empty() && left.size() > 1) left.pop_back();
  // Processes that share the machine take turns: each a share of its own while there is one.
  const auto all = static_cast<std::uint32_t>(left.size());
  const std::uint32_t share = std::max(1u, all / host.processes);
  std::rotate(left.begin(), left.begin() + (host.process * share) % all, left.end());
  left.resize(share);
  return left;
}

CpuList choose_spare_cpus(const CorePlan& plan, const Host& host) {
  // Where CPUs are too few for the stages or are shared with other nodes, a core that may move
  // keeps none to itself, and the kernel knows best which one is free.
  const auto has_one_stage = [](const CorePlan::Core& core) { return core.placements.size() == 1; };
  const bool has_room = host.processes == 1 && std::ranges::all_of(plan.cores, has_one_stage);
  CpuList polled;
  for (const CorePlan::Core& core : plan.cores) {
    if (has_room || core.allowed.size() == 1) polled.push_back(core.cpu);
  }
  // The kernel does not spread threads over isolated CPUs, so those are the second choice.
  const CpuList unpolled = cpus_without(host.cpus, polled);
  for (const CpuList& choice :
       {cpus_without(unpolled, host.isolated), unpolled, cpus_without(host.cpus, host.isolated)}) {
    if (!choice.empty()) return choice;
  }
  return host.cpus;
}

std::optional<std::uint32_t> choose_memory_node(const CorePlan& plan, const Host& host) {
  CpuList reached;
  for (const CorePlan::Core& core : plan.cores) {
    reached.insert(reached.end(), core.allowed.begin(), core.allowed.end());
  }
  return home_numa_node(host.numa_nodes, reached, host.near);
}

}  // namespace

std::string role_of(const std::string& stage) {
  return stage.substr(0, stage.find_last_not_of("0123456789") + 1);
}

std::optional<std::uint32_t> home_numa_node(const NumaNodes& nodes, const CpuList& of_stages,
                                            const CpuList& of_device) {
  if (nodes.size() < 2) return std::nullopt;
  const std::optional<std::uint32_t> node = numa_node_with(nodes, of_stages);
  return node ? node : numa_node_with(nodes, of_device);
}

Host this_host(const std::string& device) {
  Host host;
  host.cpus = cpus_of_this_thread();
  host.online = read_cpu_list("/sys/devices/system/cpu/online");
  if (host.online.empty()) host.online = host.cpus;  // no sysfs here
  host.isolated = read_cpu_list("/sys/devices/system/cpu/isolated");
  host.quota = cpu_quota();
  host.numa_nodes = read_numa_nodes("/sys");
  std::vector<std::uint32_t> near =
      device.empty() ? host.cpus : read_cpu_list(device + "/local_cpulist");
  std::erase_if(near, [&](std::uint32_t cpu) { return !has_cpu(host.cpus, cpu); });
  std::vector<std::tuple<std::uint32_t, bool, bool, bool, std::uint32_t>> order;
  for (const std::uint32_t cpu : host.cpus) {
    const std::uint32_t rank = sibling_rank(cpu, host.cpus);
    order.emplace_back(rank, !has_cpu(near, cpu), !has_cpu(host.isolated, cpu),
                       cpu == host.online.front(), cpu);
    if (rank == 0 && (near.empty() || has_cpu(near, cpu))) ++host.best_cpus;
  }
  std::sort(order.begin(), order.end());
  for (std::size_t i = 0; i < order.size(); ++i) host.cpus[i] = std::get<4>(order[i]);
  for (const std::uint32_t cpu : host.cpus) {
    if (!device.empty() && has_cpu(near, cpu)) host.near.push_back(cpu);
  }
  return host;
}

Result<CorePlan> plan_cores(const CoreMap& map, std::span<const Placement> placements,
                            const Host& host) {
  std::vector<std::uint32_t> cpu_of(placements.size());
  std::vector<std::uint32_t> named;
  std::vector<std::uint32_t> automatic;
  // By role and stage: how many are placed so far. The second of each node begins one further.
  std::map<std::pair<std::string, std::string>, std::size_t> used;
  for (std::uint32_t i = 0; i < placements.size(); ++i) {
    std::string role;
    const std::vector<std::uint32_t>* cpus = explicit_cpus(map, placements[i], role);
    if (cpus == nullptr) {
      automatic.push_back(i);
      continue;
    }
    const std::string& stage = placements[i].stage;
    cpu_of[i] = (*cpus)[(used[{role, stage}]++ + ordinal(stage)) % cpus->size()];
    if (Status status = check_cpu(role, cpu_of[i], host); !status) return status.error();
    if (!has_cpu(named, cpu_of[i])) named.push_back(cpu_of[i]);
  }

  // Heaviest first onto the least loaded CPU.
  const std::vector<std::uint32_t> spread = automatic_cpus(host, named);
  std::vector<std::uint64_t> load(spread.size());
  std::vector<std::uint32_t> by_weight = automatic;
  std::stable_sort(by_weight.begin(), by_weight.end(), [&](std::uint32_t a, std::uint32_t b) {
    return placements[a].weight > placements[b].weight;
  });
  for (const std::uint32_t i : by_weight) {
    const auto least = std::min_element(load.begin(), load.end()) - load.begin();
    load[least] += std::max(1u, placements[i].weight);
    cpu_of[i] = spread[least];
  }

  std::map<std::uint32_t, CorePlan::Core> cores;
  for (std::uint32_t i = 0; i < placements.size(); ++i) {
    CorePlan::Core& core = cores[cpu_of[i]];
    core.cpu = cpu_of[i];
    core.placements.push_back(i);
  }
  const bool spare = cores.size() * host.processes < host.cpus.size();
  const bool shared = host.processes > host.cpus.size() && cores.size() == 1 && host.wakes;
  // A group that has used up its quota stands still until the next period.
  const bool scarce =
      host.quota > 0 && host.quota <= static_cast<double>(cores.size() * host.processes);
  const IdlePolicy wanted = shared || scarce ? IdlePolicy::kSleep : IdlePolicy::kYield;
  CorePlan plan;
  for (auto& [cpu, core] : cores) {
    // A CPU that was not named may be wanted by anybody; yielding there costs 1 % while it is not.
    const bool isolated = has_cpu(host.isolated, cpu);
    core.stays = isolated || has_cpu(named, cpu);
    core.allowed = core.stays ? CpuList{cpu} : has_cpu(host.near, cpu) ? host.near : host.cpus;
    const bool alone = !scarce && (isolated || (spare && core.stays));
    core.idle = map.idle.value_or(alone ? IdlePolicy::kSpin : wanted);
    plan.cores.push_back(std::move(core));
  }
  plan.spare_cpus = choose_spare_cpus(plan, host);
  plan.memory_node = choose_memory_node(plan, host);
  return plan;
}

std::string to_string(const CorePlan& plan, std::span<const Placement> placements) {
  std::string text;
  for (const CorePlan::Core& core : plan.cores) {
    std::string cpu = std::to_string(core.cpu);
    cpu.resize(std::max<std::size_t>(cpu.size(), 3), ' ');
    std::string idle = to_string(core.idle);
    idle.resize(5, ' ');
    text += "cpu " + cpu + ' ' + idle;
    for (const std::uint32_t i : core.placements) {
      text += ' ' + placements[i].node + '.' + placements[i].stage;
    }
    text += '\n';
  }
  return text;
}

}  // namespace annulus::dataplane
