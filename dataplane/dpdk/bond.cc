#include "dataplane/dpdk/bond.h"

#include <algorithm>
#include <optional>
#include <sstream>

#include "dataplane/dpdk/host_checks.h"

namespace annulus::dataplane {
namespace {

std::optional<std::string> member_in(const std::string& argument) {
  if (!argument.starts_with("member=") && !argument.starts_with("slave=")) return std::nullopt;
  return canonical_device(argument.substr(argument.find('=') + 1));
}

}  // namespace

bool is_bond(const std::string& device) { return device.starts_with("net_bonding"); }

std::vector<std::string> bond_members(const std::string& device) {
  std::vector<std::string> members;
  std::istringstream arguments(is_bond(device) ? device : "");
  for (std::string argument; std::getline(arguments, argument, ',');) {
    if (const auto member = member_in(argument)) members.push_back(*member);
  }
  return members;
}

std::vector<std::string> pci_devices_of(const std::string& device) {
  std::vector<std::string> devices = is_bond(device) ? bond_members(device) : std::vector{device};
  std::erase_if(devices, [](const std::string& each) { return !is_pci_device(each); });
  return devices;
}

Status check_bond(const std::string& device) {
  const std::string where = "device '" + device + "': ";
  const std::vector<std::string> members = bond_members(device);
  if (members.empty()) {
    return Error{where +
                 "the bond has no member; add one for each port, as in member=0000:01:00.0"};
  }
  for (const std::string& member : members) {
    if (Status named = check_device_name(member); !named) return named;
    if (std::ranges::count(members, member) == 1) continue;
    return Error{where + "the member " + member + " is named twice; name each port once"};
  }
  const std::string mode = device_argument(device, "mode");
  if (mode == "1" || mode == "2" || mode == "4") return {};
  return Error{
      where +
      "the bond needs a mode that keeps frames in order; write mode=1 (active and backup), "
      "mode=2 (static aggregation) or mode=4 (LACP)"};
}

std::string with_member_key(const std::string& device, const std::string& key) {
  if (!is_bond(device)) return device;
  std::string renamed;
  std::istringstream arguments(device);
  for (std::string argument; std::getline(arguments, argument, ',');) {
    const auto member = member_in(argument);
    renamed += (renamed.empty() ? "" : ",") + (member ? key + "=" + *member : argument);
  }
  return renamed;
}

}  // namespace annulus::dataplane
