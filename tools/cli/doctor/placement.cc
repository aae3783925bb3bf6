#include "tools/cli/doctor/placement.h"

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>
#include <sstream>
#include <string_view>

#include "tools/cli/doctor/system_files.h"

namespace annulus::doctor {
namespace {

using dataplane::CpuList;

struct Thread {
  std::string name;
  std::uint32_t cpu = 0;  // where it ran last
  CpuList allowed;
};

struct Threads {
  std::vector<Thread> stages;
  std::vector<Thread> others;
};

/// The thread of a core has the name of its only stage, or one such as "server1/cpu0".
bool runs_stages(const std::string& thread) {
  constexpr std::array kStages = {"acceptor", "learner", "proxy",     "receiver",
                                  "sender",   "storage", "transport", "worker"};
  const std::string role = dataplane::role_of(thread);
  return role.ends_with("/cpu") || std::ranges::find(kStages, role) != kStages.end();
}

/// Returns nothing if the thread has ended, or if its files cannot be understood.
std::optional<Thread> read_thread(const std::filesystem::path& task) {
  Thread thread{.name = first_line(task / "comm")};
  // The CPU is the 37th field behind the name, which may itself contain blanks and parentheses.
  const std::string stat = first_line(task / "stat");
  std::istringstream fields(stat.substr(stat.rfind(')') + 1));
  std::string skipped;
  for (int field = 1; field < 37; ++field) fields >> skipped;
  if (!(fields >> thread.cpu)) return std::nullopt;
  constexpr std::string_view kKey = "Cpus_allowed_list:\t";
  std::ifstream status(task / "status");
  for (std::string line; std::getline(status, line);) {
    if (!line.starts_with(kKey)) continue;
    Result<CpuList> allowed = dataplane::parse_cpu_list(line.substr(kKey.size()));
    if (!allowed) break;
    thread.allowed = std::move(allowed).value();
    return thread;
  }
  return std::nullopt;
}

Threads read_threads(const std::filesystem::path& process) {
  Threads threads;
  for (const std::filesystem::path& task : entries(process / "task")) {
    const std::optional<Thread> thread = read_thread(task);
    if (!thread) continue;
    // The main thread may be named after a node, such as "proxy1".
    const bool is_stage = task.filename() != process.filename() && runs_stages(thread->name);
    (is_stage ? threads.stages : threads.others).push_back(*thread);
  }
  return threads;
}

/// "CPU 0: log-reader, log-writer; CPU 8: page-toucher". A name appears once for each CPU.
std::string threads_by_cpu(const std::vector<Thread>& threads) {
  std::map<std::uint32_t, std::set<std::string>> names;
  for (const Thread& thread : threads) names[thread.cpu].insert(thread.name);
  std::string text;
  for (const auto& [cpu, on_cpu] : names) {
    text += (text.empty() ? "CPU " : "; CPU ") + std::to_string(cpu) + ":";
    for (const std::string& name : on_cpu) text += (text.back() == ':' ? " " : ", ") + name;
  }
  return text;
}

Finding check_stage_threads(const RunningServer& server, const Threads& threads) {
  Finding finding{.subject = server.name + ": stages", .state = threads_by_cpu(threads.stages)};
  CpuList far;
  for (const Thread& stage : threads.stages) {
    const bool is_far =
        !server.port_cpus.empty() && !dataplane::has_cpu(server.port_cpus, stage.cpu);
    if (is_far && !dataplane::has_cpu(far, stage.cpu)) far.push_back(stage.cpu);
  }
  if (far.empty()) return finding;
  finding.health = Health::kWeak;
  finding.reason = "CPU " + dataplane::to_cpu_list(far) +
                   " is not on the port's NUMA node, so packets and commands cross between sockets";
  finding.fix = "choose among CPU " + dataplane::to_cpu_list(server.port_cpus) +
                " in [cores], and in the server's affinity or cpuset";
  return finding;
}

Finding check_other_threads(const RunningServer& server, const Threads& threads) {
  Finding finding{.subject = server.name + ": other threads",
                  .state = threads_by_cpu(threads.others)};
  for (const Thread& stage : threads.stages) {
    if (stage.allowed.size() != 1) continue;
    const auto intruder = std::ranges::find_if(threads.others, [&](const Thread& other) {
      return dataplane::has_cpu(other.allowed, stage.allowed.front());
    });
    if (intruder == threads.others.end()) continue;
    finding.health = Health::kWeak;
    finding.reason = intruder->name + " may run on CPU " + std::to_string(stage.allowed.front()) +
                     ", where it and " + stage.name + " delay each other";
    finding.fix =
        "leave a CPU of the server's affinity out of [cores] and isolcpus, and restart it; the "
        "threads of io_uring need Linux 5.14 to follow";
    break;
  }
  return finding;
}

using KibByNode = std::map<std::uint32_t, std::uint64_t>;

struct ProcessMemory {
  KibByNode ordinary;
  KibByNode hugepages;
};

/// A line is like "7f2a0000 prefer:1 anon=5 dirty=5 N0=1 N1=4 kernelpagesize_kB=4". Files that the
/// process has not written do not count, because they lie where their first reader ran.
ProcessMemory read_process_memory(const std::filesystem::path& process) {
  ProcessMemory memory;
  std::ifstream maps(process / "numa_maps");
  for (std::string line; std::getline(maps, line);) {
    const bool is_huge = line.find(" huge ") != std::string::npos;
    if (!is_huge && line.find(" anon=") == std::string::npos) continue;
    const std::uint64_t page_kib = std::strtoull(&line[line.rfind('=') + 1], nullptr, 10);
    std::istringstream words(line);
    for (std::string word; words >> word;) {
      if (!word.starts_with('N')) continue;
      const auto node = static_cast<std::uint32_t>(std::strtoul(&word[1], nullptr, 10));
      const std::uint64_t pages = std::strtoull(&word[word.find('=') + 1], nullptr, 10);
      (is_huge ? memory.hugepages : memory.ordinary)[node] += pages * page_kib;
    }
  }
  return memory;
}

/// A fifth may be elsewhere, because a process touches some memory before it knows its node.
Finding check_memory_node(std::string subject, const KibByNode& memory,
                          std::optional<std::uint32_t> home, const char* fix) {
  Finding finding{.subject = std::move(subject)};
  std::uint64_t all_kib = 0;
  std::uint64_t far_kib = 0;
  for (const auto& [node, kib] : memory) {
    finding.state += (finding.state.empty() ? "" : ", ") + std::to_string(kib / 1'024) +
                     " MiB on NUMA node " + std::to_string(node);
    all_kib += kib;
    if (home && node != *home) far_kib += kib;
  }
  if (far_kib <= all_kib / 5) return finding;
  finding.health = Health::kWeak;
  finding.reason = "it belongs on node " + std::to_string(*home) + "; another node's is slower";
  finding.fix = fix;
  return finding;
}

}  // namespace

std::vector<Finding> check_placement(const Machine& machine, const RunningServer& server) {
  const std::filesystem::path process = machine.proc + "/" + std::to_string(server.pid);
  const Threads threads = read_threads(process);
  if (threads.stages.empty()) {
    return {{server.name + ": stages", Health::kWeak, "not checked",
             "the server runs, but its threads are not visible from here",
             "run this as root, or in the server's container"}};
  }
  std::vector<Finding> findings = {check_stage_threads(server, threads),
                                   check_other_threads(server, threads)};
  // To list the memory, the kernel walks the server's page tables, so it needs a reason.
  const dataplane::NumaNodes nodes = dataplane::read_numa_nodes(machine.sys);
  if (nodes.size() < 2) return findings;
  const ProcessMemory memory = read_process_memory(process);
  if (memory.ordinary.empty()) {
    findings.push_back({server.name + ": memory", Health::kWeak, "not checked",
                        (process / "numa_maps").string() + " cannot be read", "run this as root"});
    return findings;
  }
  CpuList of_stages;
  for (const Thread& stage : threads.stages) {
    of_stages.insert(of_stages.end(), stage.allowed.begin(), stage.allowed.end());
  }
  findings.push_back(check_memory_node(
      server.name + ": memory", memory.ordinary,
      dataplane::home_numa_node(nodes, of_stages, server.port_cpus),
      "see that the node has room (numactl --hardware), and that the server's log has no warning "
      "about it; then restart the server, without a memory policy of your own"));
  if (memory.hugepages.empty()) return findings;
  findings.push_back(check_memory_node(
      server.name + ": hugepages", memory.hugepages,
      dataplane::numa_node_with(nodes, server.port_cpus),
      "raise that node's figure in NR_2M_PAGES of /etc/dpdk/dpdk.conf, and restart dpdk and the "
      "server"));
  return findings;
}

}  // namespace annulus::doctor
