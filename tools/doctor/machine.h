// What `annulus doctor` looks at: what of this machine the nodes of a cluster depend on. Reads
// only.
#pragma once

#include <string>
#include <vector>

#include "dataplane/core_map.h"
#include "node/config.h"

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

/// Where the kernel tells of itself.
struct Machine {
  std::string sys = "/sys";
  std::string proc = "/proc";
};

// One subject each. Some have a finding for each part of the machine.
Finding check_kernel(const std::string& release);
Finding check_io_uring(bool needed);
Finding check_clock_source(const Machine& machine);
Finding check_time();
Finding check_memory(const Machine& machine);
Finding check_socket_buffers(const Machine& machine);
Finding check_cpus(const dataplane::Host& host);
Finding check_frequency(const Machine& machine);
std::vector<Finding> check_hugepages(const Machine& machine, bool needed);

/// Of the nodes that `config` has here, or only of `name`: address, device and link, multicast,
/// disk.
std::vector<Finding> check_nodes(const Machine& machine, const tools::Config& config,
                                 const std::string& name);

}  // namespace annulus::doctor
