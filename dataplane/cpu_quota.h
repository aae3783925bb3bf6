// How much processor time and memory the control groups of this process grant it: what `docker run
// --cpus` and the like set. These functions read files, so no polling core calls them.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::dataplane {

/// In CPUs: 1.5 is 15 ms in every 10. The least of the process's group and those above it; 0 where
/// none has a limit. Reads versions 1 and 2; the arguments are where the kernel shows them.
double cpu_quota(const std::string& membership = "/proc/self/cgroup",
                 const std::string& groups = "/sys/fs/cgroup");

/// Returns the lowest memory limit of the process's group and those above it, or 0 if none has one.
/// memory.high counts too, because the kernel throttles a process above it.
std::uint64_t memory_limit_bytes(const std::string& membership = "/proc/self/cgroup",
                                 const std::string& groups = "/sys/fs/cgroup");

/// Returns the memory of this machine, or that limit if it is lower.
std::uint64_t machine_memory_bytes();

/// Returns how much more memory this process can use, by that limit and by what its machine has
/// available. `proc` is where the kernel shows `meminfo` and `self`.
std::uint64_t memory_free_bytes(const std::string& proc = "/proc",
                                const std::string& groups = "/sys/fs/cgroup");

/// What the kernel reports of the group that has the least CPU quota. All is 0 without one.
struct CpuThrottling {
  double quota = 0;
  std::uint64_t periods = 0;    // in which the group has run
  std::uint64_t throttled = 0;  // periods in which it has used up its quota
};
CpuThrottling cpu_throttling(const std::string& membership = "/proc/self/cgroup",
                             const std::string& groups = "/sys/fs/cgroup");

}  // namespace annulus::dataplane
