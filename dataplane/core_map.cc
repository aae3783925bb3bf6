#include "dataplane/core_map.h"

#include <pthread.h>
#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <fstream>
#include <string_view>
#include <tuple>

#include "dataplane/cpu_quota.h"

namespace annulus::dataplane {
namespace {

/// As large as Linux can be built for.
constexpr std::uint32_t kCpusMax = 8'192;

bool contains(const std::vector<std::uint32_t>& list, std::uint32_t cpu) {
  return std::find(list.begin(), list.end(), cpu) != list.end();
}

/// Takes a number and the blanks around it off the front.
bool take_number(std::string_view& text, std::uint32_t& number) {
  const auto skip_blanks = [&] {
    text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  };
  skip_blanks();
  const auto [end, failure] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (failure != std::errc{}) return false;
  text.remove_prefix(static_cast<std::size_t>(end - text.data()));
  skip_blanks();
  return true;
}

/// The CPU list in a file of sysfs; empty when there is none.
std::vector<std::uint32_t> read_cpu_list(const std::string& path) {
  std::ifstream file(path);
  std::string text;
  std::getline(file, text);
  Result<std::vector<std::uint32_t>> list = parse_cpu_list(text);
  return list ? std::move(*list) : std::vector<std::uint32_t>{};
}

/// A set of kCpusMax CPUs for the affinity calls.
struct CpuSet {
  static constexpr std::size_t kBytes = kCpusMax / 8;
  alignas(cpu_set_t) std::byte bits[kBytes] = {};
  cpu_set_t* get() { return reinterpret_cast<cpu_set_t*>(bits); }
};

CpuSet affinity() {
  CpuSet set;
  CHECK(sched_getaffinity(0, CpuSet::kBytes, set.get()) == 0);
  return set;
}

std::vector<std::uint32_t> affinity_cpus() {
  CpuSet set = affinity();
  std::vector<std::uint32_t> cpus;
  for (std::uint32_t cpu = 0; cpu < kCpusMax; ++cpu) {
    if (CPU_ISSET_S(cpu, CpuSet::kBytes, set.get())) cpus.push_back(cpu);
  }
  return cpus;
}

/// 0 for the first hardware thread of a physical core, 1 for its sibling, and so on. Only the
/// `allowed` ones count, because a container's cpuset may have just the second thread of a core.
std::uint32_t sibling_rank(std::uint32_t cpu, const std::vector<std::uint32_t>& allowed) {
  std::vector<std::uint32_t> siblings = read_cpu_list(
      "/sys/devices/system/cpu/cpu" + std::to_string(cpu) + "/topology/thread_siblings_list");
  std::erase_if(siblings, [&](std::uint32_t sibling) { return !contains(allowed, sibling); });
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
  if (!contains(host.online, cpu)) {
    return Error{"[cores] " + role + ": there is no CPU " + std::to_string(cpu) +
                 "; this machine has " + to_cpu_list(host.online)};
  }
  if (!contains(host.cpus, cpu)) {
    return Error{
        "[cores] " + role + ": this process may not run on CPU " + std::to_string(cpu) +
        ", only on " + to_cpu_list(host.cpus) +
        " (its affinity mask); choose one of these, or widen the mask with taskset or a cpuset"};
  }
  return {};
}

/// The CPUs over which stages without an entry are spread.
std::vector<std::uint32_t> automatic_cpus(const Host& host,
                                          const std::vector<std::uint32_t>& named) {
  std::vector<std::uint32_t> left;
  for (const std::uint32_t cpu : host.cpus) {
    if (!contains(named, cpu)) left.push_back(cpu);
  }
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

}  // namespace

std::string role_of(const std::string& stage) {
  return stage.substr(0, stage.find_last_not_of("0123456789") + 1);
}

Result<std::vector<std::uint32_t>> parse_cpu_list(const std::string& text) {
  const Error error{"'" + text +
                    "' is not a list of CPUs; write numbers and ranges, such as 2-5,9"};
  std::vector<std::uint32_t> cpus;
  std::string_view rest = text;
  do {
    if (!cpus.empty()) rest.remove_prefix(1);  // the comma
    std::uint32_t first = 0;
    if (!take_number(rest, first)) return error;
    std::uint32_t last = first;
    if (rest.starts_with('-')) {
      rest.remove_prefix(1);
      if (!take_number(rest, last)) return error;
    }
    if (last < first || last >= kCpusMax) return error;
    for (std::uint32_t cpu = first; cpu <= last; ++cpu) cpus.push_back(cpu);
  } while (rest.starts_with(','));
  if (!rest.empty()) return error;
  std::sort(cpus.begin(), cpus.end());
  cpus.erase(std::unique(cpus.begin(), cpus.end()), cpus.end());
  return cpus;
}

std::string to_cpu_list(std::vector<std::uint32_t> cpus) {
  std::sort(cpus.begin(), cpus.end());
  std::string text;
  for (std::size_t i = 0; i < cpus.size();) {
    std::size_t last = i;
    while (last + 1 < cpus.size() && cpus[last + 1] == cpus[last] + 1) ++last;
    if (!text.empty()) text += ',';
    text += std::to_string(cpus[i]);
    if (last != i) text += '-' + std::to_string(cpus[last]);
    i = last + 1;
  }
  return text;
}

Host this_host(const std::string& device) {
  Host host;
  host.cpus = affinity_cpus();
  host.online = read_cpu_list("/sys/devices/system/cpu/online");
  if (host.online.empty()) host.online = host.cpus;  // no sysfs here
  host.isolated = read_cpu_list("/sys/devices/system/cpu/isolated");
  host.quota = cpu_quota();
  std::vector<std::uint32_t> near =
      device.empty() ? host.cpus : read_cpu_list(device + "/local_cpulist");
  std::erase_if(near, [&](std::uint32_t cpu) { return !contains(host.cpus, cpu); });
  std::vector<std::tuple<std::uint32_t, bool, bool, std::uint32_t>> order;
  for (const std::uint32_t cpu : host.cpus) {
    const std::uint32_t rank = sibling_rank(cpu, host.cpus);
    order.emplace_back(rank, !contains(near, cpu), cpu == host.online.front(), cpu);
    if (rank == 0 && (near.empty() || contains(near, cpu))) ++host.best_cpus;
  }
  std::sort(order.begin(), order.end());
  for (std::size_t i = 0; i < order.size(); ++i) host.cpus[i] = std::get<3>(order[i]);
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
    if (!contains(named, cpu_of[i])) named.push_back(cpu_of[i]);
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
    const bool isolated = contains(host.isolated, cpu);
    core.stays = isolated || contains(named, cpu);
    const bool alone = !scarce && (isolated || (spare && core.stays));
    core.idle = map.idle.value_or(alone ? IdlePolicy::kSpin : wanted);
    plan.cores.push_back(std::move(core));
  }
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

Status pin_this_thread(std::uint32_t cpu) {
  CpuSet set;
  if (cpu < kCpusMax) CPU_SET_S(cpu, CpuSet::kBytes, set.get());
  const int failure = pthread_setaffinity_np(pthread_self(), CpuSet::kBytes, set.get());
  if (failure != 0) {
    return Error{"cannot bind a thread to CPU " + std::to_string(cpu) + ": " +
                 std::strerror(failure) + "; this process may run on " +
                 to_cpu_list(affinity_cpus())};
  }
  return {};
}

Status place_this_thread(std::uint32_t cpu) {
  CpuSet allowed = affinity();
  Status there = pin_this_thread(cpu);
  if (there) CHECK(sched_setaffinity(0, CpuSet::kBytes, allowed.get()) == 0);
  return there;
}

}  // namespace annulus::dataplane
