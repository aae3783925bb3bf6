#include "tools/cli/doctor/machine.h"

#include <linux/io_uring.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>

#include "dataplane/udp/udp_transport.h"
#include "tools/cli/doctor/system_files.h"

namespace annulus::doctor {
namespace {

namespace fs = std::filesystem;

/// The hugepages of one NUMA node.
struct HugepagePool {
  fs::path directory;
  int node = 0;
  std::uint64_t free_mib = 0;
  std::string state;
};

HugepagePool read_pool(const fs::path& node) {
  HugepagePool pool{node, std::atoi(node.filename().string().substr(4).c_str())};
  for (const fs::path& size : entries(node / "hugepages", "hugepages-")) {
    const std::uint64_t pages = number_in(size / "nr_hugepages");
    if (pages == 0) continue;
    const std::string page = size.filename().string().substr(10);  // "2048kB"
    const std::uint64_t free = number_in(size / "free_hugepages");
    pool.free_mib += free * std::strtoull(page.c_str(), nullptr, 10) / 1024;
    pool.state += (pool.state.empty() ? "" : ", ") + std::to_string(pages) + " of " + page + ", " +
                  std::to_string(free) + " free";
  }
  if (pool.state.empty()) pool.state = "none";
  return pool;
}

}  // namespace

const char* to_string(Health health) {
  constexpr const char* kNames[] = {"good", "weak", "bad"};
  return kNames[static_cast<std::size_t>(health)];
}

Finding finding_of(std::string subject, const Status& status, std::string good) {
  if (status) return {std::move(subject), Health::kGood, std::move(good), "", ""};
  const std::string text = status.error().message;
  const std::size_t cut = text.find("; ");
  return {std::move(subject), Health::kBad, text.substr(0, cut), "the node does not start",
          cut == std::string::npos ? "" : text.substr(cut + 2)};
}

Finding check_kernel(const std::string& release) {
  int major = 0;
  int minor = 0;
  std::sscanf(release.c_str(), "%d.%d", &major, &minor);
  // Linked writes that are synced, datagrams in segments, close_range().
  if (major > 5 || (major == 5 && minor >= 10)) return {"kernel", Health::kGood, release, "", ""};
  return {"kernel", Health::kBad, release, "nodes need Linux 5.10 or later",
          "install a newer kernel; Debian 12 has 6.1"};
}

Finding check_io_uring() {
  io_uring_params parameters{};
  const long ring = syscall(__NR_io_uring_setup, 2, &parameters);
  if (ring >= 0) {
    close(static_cast<int>(ring));
    return {"io_uring", Health::kGood, "available", "", ""};
  }
  return {"io_uring", Health::kWeak, std::string("refused: ") + std::strerror(errno),
          "disk I/O uses threads instead, which is just as durable but may be slower",
          "sysctl -w kernel.io_uring_disabled=0; in a container, allow io_uring_setup, "
          "io_uring_enter and io_uring_register in its seccomp profile"};
}

Finding check_clock_source(const Machine& machine) {
  const std::string source =
      first_line(machine.sys + "/devices/system/clocksource/clocksource0/current_clocksource");
  // The second is the generic timer of aarch64, whose rate is always constant.
  if (source == "tsc" || source == "arch_sys_counter") {
    return {"clock source", Health::kGood, source, "", ""};
  }
  std::ifstream processors(machine.proc + "/cpuinfo");
  std::string flags;
  while (std::getline(processors, flags) && !flags.starts_with("flags")) {
  }
  // Guests often have another source for their own time, and a time stamp counter that is sound.
  if (flags.find(" constant_tsc") != std::string::npos &&
      flags.find(" nonstop_tsc") != std::string::npos) {
    return {"clock source", Health::kGood, source + ", beside a constant time stamp counter", "",
            ""};
  }
  return {"clock source", Health::kWeak, source.empty() ? "unknown" : source,
          "nodes read the time stamp counter, and its rate may change on this machine, so timeouts "
          "may fire early or late",
          "in a virtual machine, enable 'invtsc' on the host; on hardware, find out why the kernel "
          "rejected 'tsc': dmesg | grep -i tsc"};
}

Finding check_time() {
  timex state{};
  const int answer = adjtimex(&state);  // only reads: no mode is set
  if (answer >= 0 && answer != TIME_ERROR && (state.status & STA_UNSYNC) == 0)
    return {"time of day", Health::kGood, "synchronised", "", ""};
  return {
      "time of day", Health::kWeak, "not known to be synchronised",
      "a replica that restarts after its clock was set back is mistaken for its earlier process",
      "run chrony or systemd-timesyncd; in a container or guest, on its host"};
}

Finding check_memory(const Machine& machine) {
  if (number_in(machine.proc + "/sys/vm/overcommit_memory") != 2) {
    return {"address space", Health::kGood, "given when asked for", "", ""};
  }
  return {"address space", Health::kBad, "vm.overcommit_memory is 2",
          "nodes reserve address space at start that they may never use",
          "sysctl -w vm.overcommit_memory=0"};
}

Finding check_socket_buffers(const Machine& machine) {
  const std::uint64_t wanted = dataplane::UdpOptions{}.socket_buffer_bytes;
  std::string state;
  std::string fix;
  for (const char* name : {"rmem_max", "wmem_max"}) {
    const fs::path file = machine.proc + "/sys/net/core/" + name;
    if (!fs::exists(file) || number_in(file) >= wanted) continue;
    state += (state.empty() ? "" : ", ") + std::string("net.core.") + name + " is " +
             std::to_string(number_in(file));
    fix += (fix.empty() ? "sysctl -w" : "") + std::string(" net.core.") + name + "=" +
           std::to_string(wanted);
  }
  if (state.empty()) return {"socket buffers", Health::kGood, "large enough", "", ""};
  return {"socket buffers", Health::kWeak, state,
          "over udp, bursts are lost and sent again once a buffer is full", fix};
}

Finding check_cpus(const dataplane::Host& host) {
  Finding finding{.subject = "processors", .state = std::to_string(host.cpus.size()) + " usable"};
  finding.state += host.isolated.empty() ? ", none isolated"
                                         : ", isolated: " + dataplane::to_cpu_list(host.isolated);
  if (host.quota > 0) {
    char quota[64];
    std::snprintf(quota, sizeof quota, ", and a quota of %.1f", host.quota);
    finding.state += quota;
    finding.health = Health::kWeak;
    finding.reason = "a node that has used up its CPU quota is paused until the next period";
    finding.fix = "lift CPUQuota= or --cpus, and give nodes processors of their own (cpuset)";
  } else if (host.cpus.size() == 1) {
    finding.health = Health::kWeak;
    finding.reason = "a polling node competes with every other process for the only CPU";
    finding.fix = "use a machine with at least two CPUs";
  }
  return finding;
}

Finding check_frequency(const Machine& machine) {
  std::map<std::string, std::uint32_t> governors;
  for (const fs::path& cpu : entries(machine.sys + "/devices/system/cpu", "cpu")) {
    const std::string governor = first_line(cpu / "cpufreq/scaling_governor");
    if (!governor.empty()) ++governors[governor];
  }
  Finding finding{.subject = "frequency", .state = governors.empty() ? "not this system's" : ""};
  for (const auto& [governor, cpus] : governors) {
    finding.state += (finding.state.empty() ? "" : ", ") + governor + " on " + std::to_string(cpus);
    if (governor == "performance") continue;
    finding.health = Health::kWeak;
    finding.reason = "a processor that saves power is slow when the first command comes";
    finding.fix = "cpupower frequency-set -g performance";
  }
  return finding;
}

std::vector<Finding> check_hugepages(const Machine& machine, const HugepageNeeds& needs) {
  std::vector<HugepagePool> pools;
  std::uint64_t all_free_mib = 0;
  for (const fs::path& node : entries(machine.sys + "/devices/system/node", "node")) {
    all_free_mib += pools.emplace_back(read_pool(node)).free_mib;
  }
  std::uint64_t all_needed_mib = 0;
  for (const auto& [node, mib] : needs) all_needed_mib += mib;
  std::vector<Finding> findings;
  for (const HugepagePool& pool : pools) {
    Finding& finding = findings.emplace_back(
        Finding{.subject = "hugepages of node " + std::to_string(pool.node), .state = pool.state});
    std::uint64_t needed_mib = needs.contains(pool.node) ? needs.at(pool.node) : 0;
    // A port at no particular node takes pages from any, so the first is asked for what is missing.
    if (needs.contains(kAnyNumaNode) && all_needed_mib > all_free_mib && &pool == pools.data()) {
      needed_mib = std::max(needed_mib, pool.free_mib + all_needed_mib - all_free_mib);
    }
    if (needed_mib <= pool.free_mib) continue;
    const fs::path count = pool.directory / "hugepages/hugepages-2048kB/nr_hugepages";
    const std::uint64_t pages = number_in(count) + (needed_mib - pool.free_mib + 1) / 2;
    const bool starts = all_needed_mib <= all_free_mib;
    finding.health = starts ? Health::kWeak : Health::kBad;
    finding.reason = "the ports here need " + std::to_string(needed_mib) + " MiB, and " +
                     std::to_string(pool.free_mib) + " MiB are free" +
                     (starts ? "; the memory of another node is slower" : "");
    finding.fix = "echo " + std::to_string(pages) + " > " + count.string() +
                  ", and raise NR_2M_PAGES in /etc/dpdk/dpdk.conf for the next boot";
  }
  return findings;
}

}  // namespace annulus::doctor
