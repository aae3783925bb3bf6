// Whether DPDK can drive a physical network port: its binding, other processes that hold it, its
// driver and its firmware. Only reads files, so it is safe beside a running server.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

/// A port as the configuration describes it.
struct PciPort {
  std::string owner;             // The server or node, for the subjects of findings.
  std::string device;            // The PCI address, with the driver's arguments.
  std::vector<std::string> eal;  // Further arguments of DPDK; "-d" among them loads drivers.
  /// A process whose --name has one of these holds the port rightly.
  std::set<std::string> own_names;
};

std::vector<Finding> check_pci_port(const Machine& machine, const PciPort& port);

/// Whether the port's own server or node has it open, and therefore has its hugepages already.
bool in_use_by_owner(const Machine& machine, const PciPort& port);

/// The NUMA node that the port is attached to, or kAnyNumaNode.
int numa_node_of(const Machine& machine, const PciPort& port);

}  // namespace annulus::doctor
