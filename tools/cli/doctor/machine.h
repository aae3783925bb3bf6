// What `annulus doctor` looks at: what of this machine the nodes of a cluster depend on. Reads
// only.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "dataplane/core_map.h"
#include "dataplane/dpdk/host_checks.h"

namespace annulus::doctor {

enum class Health : std::uint8_t {
  kGood,
  kWeak,  // it runs, slower or less safely than it could
  kBad,   // something does not run
};
const char* to_string(Health health);

struct Finding {
  std::string subject;  // "hugepages of node 0"
  Health health = Health::kGood;
  std::string state;   // what was found
  std::string reason;  // why that matters; empty if all is well, as `fix`
  std::string fix;
};

/// Good with the state `good`, or bad with the error, whose text is "what is wrong; how to fix it".
Finding finding_of(std::string subject, const Status& status, std::string good);

/// The directories that describe the machine.
struct Machine {
  std::string sys = "/sys";
  std::string proc = "/proc";
  std::string firmware = "/lib/firmware";
  std::string drivers = dataplane::driver_directory();
};

/// The MiB of hugepages that ports have yet to take, by the NUMA node of the ports.
using HugepageNeeds = std::map<int, std::uint64_t>;
inline constexpr int kAnyNumaNode = -1;

// One subject each. Some have a finding for each part of the machine.
Finding check_kernel(const std::string& release);
Finding check_io_uring();
Finding check_clock_source(const Machine& machine);
Finding check_time();
Finding check_memory(const Machine& machine);
Finding check_socket_buffers(const Machine& machine);
Finding check_cpus(const dataplane::Host& host);
Finding check_frequency(const Machine& machine);
std::vector<Finding> check_hugepages(const Machine& machine, const HugepageNeeds& needs);

}  // namespace annulus::doctor
