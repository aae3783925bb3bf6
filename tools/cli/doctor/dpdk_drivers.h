// Finds the installed DPDK driver of a card without starting DPDK. Every driver's library contains
// a line of JSON with its name and the PCI ids that it supports.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

struct DpdkDriver {
  std::string name;            // "net_ice"
  std::string kernel_modules;  // "* igb_uio | uio_pci_generic | vfio-pci"
};

/// The files and directories that drivers come from: DPDK's own directory, what "-d" names in
/// `eal`, and this program, which has them built in if it was linked statically.
std::vector<std::filesystem::path> driver_places(const Machine& machine,
                                                 const std::vector<std::string>& eal);

/// The first driver in `places` that supports the card.
std::optional<DpdkDriver> find_dpdk_driver(const std::vector<std::filesystem::path>& places,
                                           std::uint64_t vendor, std::uint64_t device);

/// Says which Debian package has the drivers for cards of `vendor`. The names of the packages end
/// in the ABI that `driver_directory` is named after ("pmds-23.0").
std::string driver_package_advice(std::uint64_t vendor, const std::string& driver_directory);

}  // namespace annulus::doctor
