#include "dataplane/cpu_quota.h"

#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <sstream>
#include <vector>

namespace annulus::dataplane {
namespace {

/// Of one group; 0 without a limit, and where there is no such group.
double quota_of(const std::string& group) {
  double quota = 0;
  double period = 0;
  std::ifstream both(group + "/cpu.max");
  if (!(both >> quota >> period)) {  // "max 100000" is no number either
    std::ifstream(group + "/cpu.cfs_quota_us") >> quota;
    std::ifstream(group + "/cpu.cfs_period_us") >> period;
  }
  return quota > 0 && period > 0 ? quota / period : 0;
}

CpuThrottling throttling_of(const std::string& group, double quota) {
  CpuThrottling throttling{quota};
  std::ifstream lines(group + "/cpu.stat");
  std::string name;
  for (std::uint64_t value = 0; lines >> name >> value;) {
    if (name == "nr_periods") throttling.periods = value;
    if (name == "nr_throttled") throttling.throttled = value;
  }
  return throttling;
}

bool governs(const std::string& controllers, const std::string& wanted) {
  std::istringstream names(controllers);
  for (std::string name; std::getline(names, name, ',');) {
    if (name == wanted) return true;
  }
  return false;
}

/// Returns the directories of the process's group and of those above it.
std::vector<std::string> control_groups(const std::string& membership, const std::string& groups,
                                        const std::string& controller) {
  std::vector<std::string> directories;
  std::ifstream lines(membership);
  for (std::string line; std::getline(lines, line);) {
    // "0::/path" of version 2, "7:cpu,cpuacct:/path" of version 1.
    const std::size_t first = line.find(':');
    const std::size_t second = line.find(':', first + 1);
    if (first == std::string::npos || second == std::string::npos) continue;
    const std::string controllers = line.substr(first + 1, second - first - 1);
    if (!controllers.empty() && !governs(controllers, controller)) continue;
    const std::string mount = controllers.empty() ? groups : groups + "/" + controllers;
    // A container may see its own group at the top, whatever the path says: all above are asked.
    for (std::string path = line.substr(second + 1);; path.resize(path.rfind('/'))) {
      directories.push_back(mount + path);
      if (path.find('/') == std::string::npos) break;
    }
  }
  return directories;
}

/// Reads a line such as "MemAvailable:  1024 kB".
std::uint64_t bytes_in(const std::string& file, const std::string& label) {
  std::ifstream words(file);
  std::uint64_t kibibytes = 0;
  for (std::string word; words >> word;) {
    if (word == label && words >> kibibytes) break;
  }
  return kibibytes << 10U;
}

}  // namespace

double cpu_quota(const std::string& membership, const std::string& groups) {
  return cpu_throttling(membership, groups).quota;
}

CpuThrottling cpu_throttling(const std::string& membership, const std::string& groups) {
  CpuThrottling least;
  for (const std::string& group : control_groups(membership, groups, "cpu")) {
    const double quota = quota_of(group);
    if (quota > 0 && (least.quota == 0 || quota < least.quota)) least = throttling_of(group, quota);
  }
  return least;
}

std::uint64_t memory_limit_bytes(const std::string& membership, const std::string& groups) {
  // Without a limit, version 1 shows a number above this one, and version 2 shows "max".
  constexpr std::uint64_t kUnlimited = std::uint64_t{1} << 62U;
  std::uint64_t least = kUnlimited;
  for (const std::string& group : control_groups(membership, groups, "memory")) {
    for (const char* file : {"/memory.max", "/memory.high", "/memory.limit_in_bytes"}) {
      std::uint64_t bytes = 0;
      if (std::ifstream(group + file) >> bytes) least = std::min(least, bytes);
    }
  }
  return least == kUnlimited ? 0 : least;
}

std::uint64_t machine_memory_bytes() {
  const auto installed =
      static_cast<std::uint64_t>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
  const std::uint64_t limit = memory_limit_bytes();
  return limit == 0 ? installed : std::min(installed, limit);
}

std::uint64_t memory_free_bytes(const std::string& proc, const std::string& groups) {
  const std::uint64_t available = bytes_in(proc + "/meminfo", "MemAvailable:");
  const std::uint64_t limit = memory_limit_bytes(proc + "/self/cgroup", groups);
  if (limit == 0) return available;
  return std::min(available, limit - std::min(limit, bytes_in(proc + "/self/status", "VmRSS:")));
}

}  // namespace annulus::dataplane
