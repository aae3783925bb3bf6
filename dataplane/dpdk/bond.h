// The device strings of DPDK's bonding driver, which makes one port of several, as in
// "net_bonding0,mode=1,member=0000:01:00.0,member=0000:01:00.1". It includes no DPDK header.
#pragma once

#include <string>
#include <vector>

#include "dataplane/result.h"

namespace annulus::dataplane {

bool is_bond(const std::string& device);

/// Returns the members of a bond, and nothing for any other device.
std::vector<std::string> bond_members(const std::string& device);

/// Returns the PCI devices that a port needs: itself, or those among its members.
std::vector<std::string> pci_devices_of(const std::string& device);

/// Refuses a bond that has no member, or a mode that reorders, repeats or rewrites frames.
Status check_bond(const std::string& device);

/// DPDK renamed the argument `slave` to `member` in 23.11. Users may write either, and this returns
/// the string with `key` for both.
std::string with_member_key(const std::string& device, const std::string& key);

}  // namespace annulus::dataplane
