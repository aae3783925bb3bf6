// Lists of CPUs and NUMA nodes, and the system calls that put threads and memory on them. The core
// plan (core_map.h) decides what goes where.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "dataplane/result.h"

namespace annulus::dataplane {

using CpuList = std::vector<std::uint32_t>;

/// As large as Linux can be built for.
constexpr std::uint32_t kCpusMax = 8'192;

/// "2-5,9" -> 2 3 4 5 9: ascending, each once.
Result<CpuList> parse_cpu_list(const std::string& text);
/// 2 3 4 5 9 -> "2-5,9"; takes any order.
std::string to_cpu_list(CpuList cpus);
/// The list in a file of sysfs. It is empty if there is none.
CpuList read_cpu_list(const std::string& path);
bool has_cpu(const CpuList& cpus, std::uint32_t cpu);

/// The CPUs of each NUMA node that has any.
using NumaNodes = std::map<std::uint32_t, CpuList>;
/// `sys` is /sys.
NumaNodes read_numa_nodes(const std::string& sys);
/// The node that has all of `cpus`. There is none if they are empty or span several nodes.
std::optional<std::uint32_t> numa_node_with(const NumaNodes& nodes, const CpuList& cpus);

/// The CPUs on which the calling thread may run, in ascending order.
CpuList cpus_of_this_thread();
/// Lets the calling thread run on those of `cpus` that its cpuset allows, whatever its mask was.
Status confine_this_thread(const CpuList& cpus);
/// Binds the calling thread.
Status pin_this_thread(std::uint32_t cpu);
/// Puts the calling thread on `cpu`. The kernel may move it again, to any of `allowed`.
Status place_this_thread(std::uint32_t cpu, const CpuList& allowed);
/// Confines the calling thread, and all others that have its mask. A thread with another mask was
/// placed on purpose.
Status confine_process(const CpuList& cpus);

/// The CPUs for the threads that the calling thread starts to block on its behalf, including those
/// of io_uring. Unless it has set them, they are those of the main thread.
CpuList spare_cpus();
void set_spare_cpus(CpuList cpus);

/// New pages of the calling thread, and of the threads that it starts later, come from this node
/// while it has room. A policy that the process was started with, as by numactl, stays in force.
Status prefer_numa_node(std::uint32_t node);

}  // namespace annulus::dataplane
