#include "tools/cli/doctor/pci_port.h"

#include <unistd.h>

#include <cctype>
#include <cerrno>
#include <optional>
#include <sstream>

#include "tools/cli/doctor/dpdk_drivers.h"
#include "tools/cli/doctor/system_files.h"

namespace annulus::doctor {
namespace {

std::filesystem::path entry_of(const Machine& machine, const PciPort& port) {
  return machine.sys + "/bus/pci/devices/" +
         dataplane::device_name(dataplane::canonical_device(port.device));
}

/// The files through which a process takes the port. Ports that share an IOMMU group share one.
std::set<std::string> device_files(const std::filesystem::path& entry) {
  std::set<std::string> files;
  if (link_name(entry / "driver") == "vfio-pci") {
    const std::string group = link_name(entry / "iommu_group");
    files = {"/dev/vfio/" + group, "/dev/vfio/noiommu-" + group};
  }
  for (const auto& uio : entries(entry / "uio")) files.insert("/dev/" + uio.filename().string());
  return files;
}

/// Whether the process was started with --name and one of the port's own names.
bool runs_owner(const std::filesystem::path& process, const PciPort& port) {
  std::ifstream arguments(process / "cmdline");
  std::string names;
  for (std::string argument; std::getline(arguments, argument, '\0');) {
    if (argument == "--name") std::getline(arguments, names, '\0');
    if (argument.starts_with("--name=")) names = argument.substr(argument.find('=') + 1);
  }
  std::istringstream list(names);
  for (std::string name; std::getline(list, name, ',');) {
    if (port.own_names.contains(name)) return true;
  }
  return false;
}

struct Holder {
  std::filesystem::path process;  // Its directory in /proc.
  std::string file;
};

/// Looks through /proc instead of opening the file, which would make a starting server fail.
std::optional<Holder> find_holder(const Machine& machine, const PciPort& port) {
  const std::set<std::string> files = device_files(entry_of(machine, port));
  for (const auto& process : entries(machine.proc)) {
    if (files.empty() || std::isdigit(process.filename().string().front()) == 0) continue;
    for (const auto& descriptor : entries(process / "fd")) {
      std::error_code failure;
      const std::string file = std::filesystem::read_symlink(descriptor, failure).string();
      if (files.contains(file)) return Holder{process, file};
    }
  }
  return std::nullopt;
}

Finding check_binding(const Machine& machine, const PciPort& port) {
  const std::filesystem::path entry = entry_of(machine, port);
  const int node = numa_node_of(machine, port);
  Finding finding =
      finding_of(port.owner + ": device", dataplane::check_pci_device(machine.sys, port.device),
                 entry.filename().string() +
                     (node == kAnyNumaNode ? "" : " at NUMA node " + std::to_string(node)));
  if (finding.health != Health::kGood || device_files(entry).empty()) return finding;
  if (const std::optional<Holder> holder = find_holder(machine, port)) {
    const std::string process = "process " + holder->process.filename().string() + " (" +
                                first_line(holder->process / "comm") + ")";
    if (runs_owner(holder->process, port)) {
      finding.state += ", in use by its own " + process;
      return finding;
    }
    finding.health = Health::kBad;
    finding.state += " is busy: " + process + " has " + holder->file + " open";
    finding.reason = "only one process can use a port, or the ports of one IOMMU group";
    finding.fix = "stop that process, or run all nodes of this machine as one server on one port";
  } else if (access((machine.proc + "/1/fd").c_str(), R_OK) != 0 && errno == EACCES) {
    finding.health = Health::kWeak;
    finding.reason = "this user cannot see whether another process has the port";
    finding.fix = "run this command as root";
  }
  return finding;
}

Finding check_driver(const Machine& machine, const PciPort& port,
                     const std::optional<DpdkDriver>& driver) {
  const std::filesystem::path entry = entry_of(machine, port);
  const std::string subject = port.owner + ": driver";
  if (!driver) {
    return {subject, Health::kBad,
            "no driver in " + machine.drivers + " knows the card " + first_line(entry / "vendor") +
                ":" + first_line(entry / "device"),
            "DPDK does not find the port",
            driver_package_advice(number_in(entry / "vendor"), machine.drivers)};
  }
  // Virtual functions have no legacy interrupt, which uio_pci_generic needs.
  const std::string bound = link_name(entry / "driver");
  const bool lists_vfio = driver->kernel_modules.find("vfio-pci") != std::string::npos;
  if (bound == "uio_pci_generic" && lists_vfio &&
      driver->kernel_modules.find(bound) == std::string::npos) {
    return {subject, Health::kBad, driver->name + " does not work with " + bound,
            "DPDK does not find the port",
            "modprobe vfio-pci && dpdk-devbind.py --bind=vfio-pci " + entry.filename().string()};
  }
  return {subject, Health::kGood, driver->name, "", ""};
}

/// Intel's E800 cards need a package that describes their packet pipeline.
Finding check_ice_firmware(const Machine& machine, const PciPort& port) {
  Finding finding{port.owner + ": firmware", Health::kBad,
                  machine.firmware + "/intel/ice/ddp/ice.pkg is missing",
                  "the ice driver refuses the port without it",
                  "apt install firmware-misc-nonfree (from Debian 13 on, firmware-intel-misc), "
                  "from the component non-free-firmware"};
  if (dataplane::device_argument(port.device, "safe-mode-support") == "1") {
    finding.health = Health::kWeak;
    finding.reason = "the port runs in safe mode, without its offloads";
  }
  for (const char* folder : {"/updates/intel/ice/ddp", "/intel/ice/ddp"}) {
    for (const auto& file : entries(machine.firmware + folder, "ice.pkg")) {
      std::error_code failure;
      if (!std::filesystem::exists(file, failure)) continue;  // a link that leads nowhere
      if (file.filename() == "ice.pkg") return {finding.subject, Health::kGood, file, "", ""};
      if (file.extension() != ".xz" && file.extension() != ".zst") continue;
      finding = {finding.subject, Health::kWeak, file.string() + " is compressed",
                 "not every build of DPDK can read it", "unpack a copy as ice.pkg beside it"};
    }
  }
  return finding;
}

/// ena writes the start of each frame into the card's memory, which is slow unless that memory is
/// mapped with write combining. DPDK maps it that way only through igb_uio.
Finding check_write_combining(const Machine& machine, const PciPort& port) {
  const std::string subject = port.owner + ": write combining";
  const std::string bound = link_name(entry_of(machine, port) / "driver");
  if (dataplane::device_argument(port.device, "enable_llq") == "0") {
    return {subject, Health::kGood, "not needed with enable_llq=0", "", ""};
  }
  if (bound == "igb_uio" &&
      number_in(machine.sys + "/module/igb_uio/parameters/wc_activate") != 0) {
    return {subject, Health::kGood, "igb_uio has wc_activate=1", "", ""};
  }
  const std::string state = bound == "igb_uio" ? "igb_uio was loaded without wc_activate=1"
                            : bound == "vfio-pci"
                                ? "vfio-pci lacks it, unless it has Amazon's patch"
                                : "the port is not bound to igb_uio";
  return {
      subject, Health::kWeak, state, "an ena port sends much more slowly without it",
      "bind the port to igb_uio, loaded with wc_activate=1, or use a vfio-pci with Amazon's patch"};
}

}  // namespace

std::vector<Finding> check_pci_port(const Machine& machine, const PciPort& port) {
  std::vector<Finding> findings = {check_binding(machine, port)};
  const std::filesystem::path entry = entry_of(machine, port);
  std::error_code failure;
  if (!std::filesystem::exists(entry, failure)) return findings;
  const std::optional<DpdkDriver> driver = find_dpdk_driver(
      driver_places(machine, port.eal), number_in(entry / "vendor"), number_in(entry / "device"));
  findings.push_back(check_driver(machine, port, driver));
  if (driver && driver->name == "net_ice") findings.push_back(check_ice_firmware(machine, port));
  if (driver && driver->name == "net_ena") findings.push_back(check_write_combining(machine, port));
  return findings;
}

bool in_use_by_owner(const Machine& machine, const PciPort& port) {
  if (!device_files(entry_of(machine, port)).empty()) {
    const std::optional<Holder> holder = find_holder(machine, port);
    return holder && runs_owner(holder->process, port);
  }
  // A port that stays with its kernel driver (mlx5) has no file that only one process can open.
  return std::ranges::any_of(entries(machine.proc), [&](const std::filesystem::path& process) {
    const auto is_verbs = [](const auto& file) { return link_name(file).starts_with("uverbs"); };
    return runs_owner(process, port) && std::ranges::any_of(entries(process / "fd"), is_verbs);
  });
}

int numa_node_of(const Machine& machine, const PciPort& port) {
  const std::string node = first_line(entry_of(machine, port) / "numa_node");
  return node.empty() ? kAnyNumaNode : std::atoi(node.c_str());
}

}  // namespace annulus::doctor
