// What the servers and nodes of a configuration need from the machine that they run on.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"
#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

/// How long each trial of the network may wait for the other servers. With 0 it is left out.
struct TrialSeconds {
  std::uint32_t multicast = 0;
  std::uint32_t mtu = 0;
};

/// Checks address, port, multicast and disks, and the threads and memory of a server that runs.
/// `name` is what `annulus node --name` takes; if it is empty, everything that may run on this
/// machine is checked.
std::vector<Finding> check_nodes(const Machine& machine, const tools::Config& config,
                                 const std::string& name, const TrialSeconds& trials = {});

/// The hugepages that the same servers and nodes will take. One that runs has its own already.
HugepageNeeds hugepage_needs(const Machine& machine, const tools::Config& config,
                             const std::string& name);

}  // namespace annulus::doctor
