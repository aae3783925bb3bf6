#include "tools/cli/doctor/dpdk_drivers.h"

#include <cctype>
#include <nlohmann/json.hpp>
#include <sstream>

#include "tools/cli/doctor/system_files.h"

namespace annulus::doctor {
namespace {

std::optional<DpdkDriver> driver_in(const std::filesystem::path& library, std::uint64_t vendor,
                                    std::uint64_t device) {
  constexpr std::string_view kMark = "PMD_INFO_STRING= ";
  constexpr std::uint64_t kAnyDevice = 0xffff;
  std::ostringstream contents;
  contents << std::ifstream(library, std::ios::binary).rdbuf();
  const std::string bytes = std::move(contents).str();
  for (auto at = bytes.find(kMark); at != std::string::npos; at = bytes.find(kMark, at + 1)) {
    const auto info = nlohmann::json::parse(bytes.c_str() + at + kMark.size(), nullptr, false);
    if (!info.is_object() || !info.contains("pci_ids")) continue;
    const auto text = [&](const char* key) {
      return info.contains(key) && info[key].is_string() ? info[key].get<std::string>() : "";
    };
    for (const nlohmann::json& ids : info["pci_ids"]) {
      if (!ids.is_array() || ids.size() < 2 || ids[0] != vendor) continue;
      if (ids[1] == device || ids[1] == kAnyDevice) return DpdkDriver{text("name"), text("kmod")};
    }
  }
  return std::nullopt;
}

}  // namespace

std::vector<std::filesystem::path> driver_places(const Machine& machine,
                                                 const std::vector<std::string>& eal) {
  std::vector<std::filesystem::path> places = {machine.drivers};
  for (std::size_t i = 0; i < eal.size(); ++i) {
    if (eal[i] == "-d" && i + 1 < eal.size()) {
      places.emplace_back(eal[++i]);
    } else if (eal[i].starts_with("-d")) {
      places.emplace_back(eal[i].substr(2));
    }
  }
  places.emplace_back(machine.proc + "/self/exe");
  return places;
}

std::optional<DpdkDriver> find_dpdk_driver(const std::vector<std::filesystem::path>& places,
                                           std::uint64_t vendor, std::uint64_t device) {
  std::vector<std::filesystem::path> libraries;
  for (const std::filesystem::path& place : places) {
    // Only network drivers count: the vDPA drivers list the ids of network cards too.
    std::vector<std::filesystem::path> files = entries(place, "librte_net_");
    files.push_back(place);
    for (const std::filesystem::path& file : files) {
      std::error_code failure;
      const std::filesystem::path library = std::filesystem::canonical(file, failure);
      if (!std::filesystem::is_regular_file(library, failure)) continue;
      // A library has several names, and is read once.
      if (std::ranges::find(libraries, library) != libraries.end()) continue;
      libraries.push_back(library);
      if (auto driver = driver_in(library, vendor, device)) return driver;
    }
  }
  return std::nullopt;
}

std::string driver_package_advice(std::uint64_t vendor, const std::string& driver_directory) {
  const std::map<std::uint64_t, std::vector<std::string>> drivers_by_vendor = {
      {0x14e4, {"bnxt"}},
      {0x15ad, {"vmxnet3"}},
      {0x15b3, {"mlx4", "mlx5"}},
      {0x1ae0, {"gve"}},
      {0x1af4, {"virtio"}},
      {0x1d0f, {"ena"}},
      {0x8086, {"e1000", "i40e", "iavf", "ice", "igc", "ixgbe"}}};
  const std::size_t dash = driver_directory.rfind('-');
  const int abi = dash == std::string::npos ? 0 : std::atoi(driver_directory.c_str() + dash + 1);
  const auto known = drivers_by_vendor.find(vendor);
  if (abi == 0 || known == drivers_by_vendor.end()) {
    return "apt install librte-meta-net, which has all of DPDK's network drivers";
  }
  std::string advice = "apt install";
  for (const std::string& driver : known->second) {
    const char* separator = std::isdigit(driver.back()) != 0 ? "-" : "";
    advice += " librte-net-" + driver + separator + std::to_string(abi);
  }
  return advice;
}

}  // namespace annulus::doctor
