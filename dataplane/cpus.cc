#include "dataplane/cpus.h"

#include <linux/mempolicy.h>
#include <pthread.h>
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <string_view>

namespace annulus::dataplane {
namespace {

thread_local CpuList spare_cpus_of_thread;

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

/// A set of kCpusMax CPUs for the affinity calls.
struct CpuSet {
  static constexpr std::size_t kBytes = kCpusMax / 8;

  explicit CpuSet(const CpuList& cpus = {}) {
    for (const std::uint32_t cpu : cpus) CPU_SET_S(cpu, kBytes, get());
  }
  cpu_set_t* get() { return reinterpret_cast<cpu_set_t*>(bits); }

  alignas(cpu_set_t) std::byte bits[kBytes] = {};
};

/// It is empty if the thread has ended. 0 stands for the calling thread.
CpuList cpus_of_thread(pid_t thread) {
  CpuSet set;
  CpuList cpus;
  if (sched_getaffinity(thread, CpuSet::kBytes, set.get()) != 0) return cpus;
  const auto count = static_cast<std::size_t>(CPU_COUNT_S(CpuSet::kBytes, set.get()));
  for (std::uint32_t cpu = 0; cpus.size() < count; ++cpu) {
    if (CPU_ISSET_S(cpu, CpuSet::kBytes, set.get())) cpus.push_back(cpu);
  }
  return cpus;
}

}  // namespace

Result<CpuList> parse_cpu_list(const std::string& text) {
  const Error error{"'" + text +
                    "' is not a list of CPUs; write numbers and ranges, such as 2-5,9"};
  CpuList cpus;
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

std::string to_cpu_list(CpuList cpus) {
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

CpuList read_cpu_list(const std::string& path) {
  std::ifstream file(path);
  std::string text;
  std::getline(file, text);
  Result<CpuList> list = parse_cpu_list(text);
  return list ? std::move(*list) : CpuList{};
}

bool has_cpu(const CpuList& cpus, std::uint32_t cpu) {
  return std::ranges::find(cpus, cpu) != cpus.end();
}

NumaNodes read_numa_nodes(const std::string& sys) {
  const std::string directory = sys + "/devices/system/node";
  NumaNodes nodes;
  // The kernel writes a list of nodes as it writes one of CPUs.
  for (const std::uint32_t node : read_cpu_list(directory + "/has_cpu")) {
    nodes[node] = read_cpu_list(directory + "/node" + std::to_string(node) + "/cpulist");
  }
  return nodes;
}

std::optional<std::uint32_t> numa_node_with(const NumaNodes& nodes, const CpuList& cpus) {
  for (const auto& node : nodes) {
    const auto is_there = [&](std::uint32_t cpu) { return has_cpu(node.second, cpu); };
    if (!cpus.empty() && std::ranges::all_of(cpus, is_there)) return node.first;
  }
  return std::nullopt;
}

CpuList cpus_of_this_thread() {
  CpuList cpus = cpus_of_thread(0);
  CHECK(!cpus.empty());
  return cpus;
}

Status confine_this_thread(const CpuList& cpus) {
  const int failure = pthread_setaffinity_np(pthread_self(), CpuSet::kBytes, CpuSet(cpus).get());
  if (failure == 0) return {};
  return Error{"cannot bind a thread to CPU " + to_cpu_list(cpus) + ": " + std::strerror(failure) +
               "; it stays on " + to_cpu_list(cpus_of_this_thread()) +
               ", so check the cpuset of this process"};
}

Status pin_this_thread(std::uint32_t cpu) { return confine_this_thread({cpu}); }

Status place_this_thread(std::uint32_t cpu, const CpuList& allowed) {
  const Status there = pin_this_thread(cpu);
  const Status freed = confine_this_thread(allowed);
  return there ? freed : there;
}

Status confine_process(const CpuList& cpus) {
  const CpuList before = cpus_of_this_thread();
  if (Status confined = confine_this_thread(cpus); !confined) return confined;
  std::error_code failure;
  for (std::filesystem::directory_iterator task("/proc/self/task", failure), end;
       !failure && task != end; task.increment(failure)) {
    const pid_t thread = std::atoi(task->path().filename().c_str());
    if (cpus_of_thread(thread) != before) continue;
    // This fails only for a thread that has just ended.
    (void)sched_setaffinity(thread, CpuSet::kBytes, CpuSet(cpus).get());
  }
  return {};
}

CpuList spare_cpus() {
  return spare_cpus_of_thread.empty() ? cpus_of_thread(getpid()) : spare_cpus_of_thread;
}

void set_spare_cpus(CpuList cpus) { spare_cpus_of_thread = std::move(cpus); }

Status prefer_numa_node(std::uint32_t node) {
  int policy = MPOL_DEFAULT;
  (void)syscall(SYS_get_mempolicy, &policy, nullptr, 0UL, nullptr, 0UL);
  if (policy != MPOL_DEFAULT) return {};
  // A set of nodes has the layout of a set of CPUs. The kernel reads one bit fewer than it is told.
  if (syscall(SYS_set_mempolicy, MPOL_PREFERRED, CpuSet(CpuList{node}).get(), node + 2UL) == 0)
    return {};
  return Error{"cannot prefer the memory of NUMA node " + std::to_string(node) + " (" +
               std::strerror(errno) +
               "), so the state may lie on another socket than the stages; in a container, add "
               "the capability SYS_NICE, or give it only that node with --cpuset-mems"};
}

}  // namespace annulus::dataplane
