#include "dataplane/dpdk/host_checks.h"

#include <fnmatch.h>
#include <net/if.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "dataplane/dpdk/bond.h"

namespace annulus::dataplane {
namespace {

constexpr std::uint32_t kAfXdpMtuMax = 3000;  // a frame and its mbuf must fit one page
constexpr std::uint32_t kAfPacketFrameDefault = 2048;
/// What af_packet's ring puts in front of a frame: TPACKET2_HDRLEN, aligned, and a VLAN tag.
constexpr std::uint32_t kAfPacketOverhead = 96;
constexpr std::uint32_t kEthernetBytes = 14;
constexpr std::uint32_t kFramingBytes = kEthernetBytes + 4;
constexpr std::uint32_t kMemifBufferDefault = 2048;
constexpr const char* kMellanoxVendor = "0x15b3";

std::uint64_t number_in(const std::filesystem::path& file) {
  std::ifstream in(file);
  std::uint64_t number = 0;
  in >> number;
  return number;
}

std::string first_word(const std::filesystem::path& file) {
  std::string word;
  std::ifstream(file) >> word;
  return word;
}

/// The kernel driver that the PCI device at `entry` is bound to; empty if there is none.
std::string driver_of(const std::filesystem::path& entry) {
  std::error_code failure;
  return std::filesystem::read_symlink(entry / "driver", failure).filename().string();
}

/// The kernel opens an IOMMU group to a process only if none of its devices has a driver that does
/// DMA. Bridges and the drivers that only reserve a device do none.
Status check_iommu_group(const std::filesystem::path& entry, const std::string& device) {
  std::error_code failure;
  for (const auto& other :
       std::filesystem::directory_iterator(entry / "iommu_group/devices", failure)) {
    const std::string driver = driver_of(other.path());
    const bool bridge = first_word(other.path() / "class").starts_with("0x0604");
    if (bridge || driver.empty() || driver == "pci-stub") continue;
    if (driver.find("vfio") != std::string::npos) continue;
    const std::string address = other.path().filename().string();
    return Error{"device '" + device + "': it shares its IOMMU group with " + address +
                 ", which is bound to the kernel's driver '" + driver +
                 "'; 'dpdk-devbind.py --bind=vfio-pci " + address +
                 "' unbinds that device from the kernel too, or move the card to another slot"};
  }
  return {};
}

/// Under uio a device is given physical addresses, which an IOMMU that translates rejects. The port
/// would start, and then neither send nor receive.
Status check_untranslated(const std::filesystem::path& entry, const std::string& device) {
  if (!first_word(entry / "iommu_group/type").starts_with("DMA")) return {};
  return Error{"device '" + device + "': it is bound to " + driver_of(entry) +
               ", which does not work while the IOMMU translates its addresses; 'modprobe vfio-pci "
               "&& dpdk-devbind.py --bind=vfio-pci " +
               entry.filename().string() + "' uses the IOMMU, or boot with iommu=pt"};
}

/// Pages that a process can still get, as DPDK counts them: others may have been promised what is
/// free, and the kernel may be allowed to find more when asked.
std::uint64_t free_pages(const std::filesystem::path& size) {
  const auto less = [](std::uint64_t all, std::uint64_t taken) {
    return all - std::min(all, taken);
  };
  return less(number_in(size / "free_hugepages"), number_in(size / "resv_hugepages")) +
         less(number_in(size / "nr_overcommit_hugepages"), number_in(size / "surplus_hugepages"));
}

/// A frame could span several buffers, but the driver of DPDK 22.11 then writes past the free ones
/// when the ring is nearly full, and its peer receives old frames again.
Status check_memif_buffers(const std::string& device, std::uint32_t mtu) {
  const std::string given = device_argument(device, "bsize");
  const bool server = device_argument(device, "role") == "server";  // its client sets the size
  const std::uint64_t buffer =
      given.empty() ? kMemifBufferDefault : std::strtoull(given.c_str(), nullptr, 10);
  if (server || buffer >= mtu + kFramingBytes) return {};
  return Error{"device '" + device + "': buffers of " + std::to_string(buffer) +
               " bytes cannot carry an MTU of " + std::to_string(mtu) +
               "; leave bsize out, or raise it to " + std::to_string(mtu + kFramingBytes)};
}

}  // namespace

bool is_pci_device(const std::string& device) {
  std::string address = device.substr(0, device.find(','));
  const std::size_t domain_digits = address.find_first_not_of("0123456789abcdefABCDEF");
  if (domain_digits >= 4 && domain_digits <= 8 && address[domain_digits] == ':') {
    address.erase(0, domain_digits + 1);
  }
  constexpr const char* kPattern = "[[:xdigit:]][[:xdigit:]]:[[:xdigit:]][[:xdigit:]].[0-7]";
  return fnmatch(kPattern, address.c_str(), 0) == 0;
}

Status check_device_name(const std::string& device) {
  if (is_bond(device)) return check_bond(device);
  // Every bus address has punctuation, and every virtual driver's name has an underscore.
  const std::string name = device_name(device);
  if (!std::ranges::all_of(name, [](unsigned char c) { return std::isalnum(c) != 0; })) return {};
  return Error{"device '" + device +
               "' is not a DPDK device; write the port's PCI address, such as 0000:01:00.0 "
               "('dpdk-devbind.py --status-dev net' lists them), or net_af_packet0,iface=" +
               (name.empty() ? "eth1" : name) + " to use a kernel interface"};
}

std::string canonical_device(const std::string& device) {
  if (!is_pci_device(device)) return device;
  std::string name = device_name(device);
  const std::string arguments = device.substr(name.size());
  for (char& digit : name) digit = static_cast<char>(std::tolower(digit));
  if (std::count(name.begin(), name.end(), ':') == 1) name = "0000:" + name;
  return name + arguments;
}

std::string device_name(const std::string& device) { return device.substr(0, device.find(',')); }

std::string device_argument(const std::string& device, const std::string& key) {
  const std::size_t at = device.find("," + key + "=");
  if (at == std::string::npos) return {};
  const std::size_t begin = at + key.size() + 2;
  return device.substr(begin, device.find(',', begin) - begin);
}

std::string kernel_interface_of(const std::string& device) {
  return device.starts_with("net_af_") ? device_argument(device, "iface") : "";
}

bool shares_memory(const std::string& device) {
  const std::string given = device_argument(device, "zero-copy");
  return !given.empty() && given != "no";
}

std::string complete_device(const std::string& device, std::uint32_t own_address,
                            std::uint32_t mtu) {
  if (!device_name(device).starts_with("net_memif")) return canonical_device(device);
  std::string complete = device;
  if (device_argument(device, "socket").starts_with('/') &&
      device_argument(device, "socket-abstract").empty()) {
    complete += ",socket-abstract=no";
  }
  if (device_argument(device, "mac").empty()) {
    char mac[32];
    std::snprintf(mac, sizeof mac, ",mac=02:00:%02x:%02x:%02x:%02x", own_address >> 24,
                  own_address >> 16 & 0xff, own_address >> 8 & 0xff, own_address & 0xff);
    complete += mac;
  }
  if (device_argument(device, "bsize").empty() && mtu + kFramingBytes > kMemifBufferDefault) {
    complete += ",bsize=" + std::to_string((mtu + kFramingBytes + 63) / 64 * 64);
    // 1024 buffers a ring, the default, would be 128 MiB of the longest frames.
    if (device_argument(device, "rsize").empty() && mtu > 16'384) complete += ",rsize=8";
  }
  return complete;
}

Status check_pci_device(const std::string& sys, const std::string& device) {
  namespace fs = std::filesystem;
  const std::string address = device_name(canonical_device(device));
  const fs::path entry = fs::path(sys) / "bus/pci/devices" / address;
  std::error_code failure;
  if (!fs::exists(entry, failure)) {
    return Error{"device '" + device + "': this machine has no such PCI device; " +
                 "'dpdk-devbind.py --status-dev net' lists the network ports it has"};
  }
  const std::string driver = driver_of(entry);
  // These let DPDK and the kernel share the port; all others must be bound to a user-space driver.
  if (driver == "mlx4_core" || driver == "mlx5_core") return {};
  if (first_word(entry / "vendor") == kMellanoxVendor) {
    return Error{"device '" + device +
                 "': DPDK reaches a ConnectX card only through its kernel driver; take it out of "
                 "/etc/dpdk/interfaces, and run 'dpdk-devbind.py --bind=mlx5_core " +
                 address + "' (mlx4_core for a ConnectX-3)"};
  }
  if (driver == "vfio-pci") return check_iommu_group(entry, device);
  if (driver == "uio_pci_generic" || driver == "igb_uio") return check_untranslated(entry, device);
  return Error{"device '" + device + "': it is bound to " +
               (driver.empty() ? "no driver" : "the kernel's driver '" + driver + "'") +
               ", and DPDK needs vfio-pci; 'modprobe vfio-pci && dpdk-devbind.py --bind=vfio-pci " +
               address + "' unbinds it from the kernel"};
}

std::string driver_directory() {
#ifdef RTE_EAL_PMD_PATH  // DPDK's compiler flags include the header that defines it
  return RTE_EAL_PMD_PATH;
#else
  return "";
#endif
}

Status check_hugepages(const std::string& sys, std::uint64_t mib) {
  namespace fs = std::filesystem;
  const fs::path sizes = fs::path(sys) / "kernel/mm/hugepages";
  std::uint64_t free_mib = 0;
  std::error_code failure;
  for (const auto& entry : fs::directory_iterator(sizes, failure)) {
    // "hugepages-2048kB"
    const std::string name = entry.path().filename().string();
    const std::uint64_t page_kib = std::strtoull(name.c_str() + name.find('-') + 1, nullptr, 10);
    free_mib += page_kib * free_pages(entry.path()) / 1024;
  }
  if (free_mib >= mib) return {};
  // The figure is that of the whole pool, with the pages that others have.
  const std::uint64_t pages =
      number_in(sizes / "hugepages-2048kB/nr_hugepages") + (mib - free_mib + 1) / 2;
  // The sysctl counts hugepages of the default size, which may be one of these on aarch64.
  const bool may_count_others = fs::exists(sizes / "hugepages-32768kB", failure) ||
                                fs::exists(sizes / "hugepages-524288kB", failure);
  const std::string command = may_count_others
                                  ? "echo " + std::to_string(pages) + " > " +
                                        (sizes / "hugepages-2048kB/nr_hugepages").string()
                                  : "sysctl -w vm.nr_hugepages=" + std::to_string(pages);
  return Error{
      "hugepages: " + std::to_string(free_mib) + " MiB are free and " + std::to_string(mib) +
      " MiB are needed; '" + command +
      "' reserves enough 2 MiB pages; a virtual device can run with hugepages = false instead"};
}

Status check_interface(const std::string& interface, std::uint32_t mtu) {
  ifreq request{};
  if (interface.empty() || interface.size() >= sizeof request.ifr_name) {
    return Error{"interface '" + interface +
                 "': not a valid name; add iface=NAME to the device's arguments, with a name that "
                 "'ip link' lists"};
  }
  std::memcpy(request.ifr_name, interface.c_str(), interface.size() + 1);
  const int descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0) return Error{std::string("socket: ") + std::strerror(errno)};
  const bool present = ioctl(descriptor, SIOCGIFFLAGS, &request) == 0;
  const bool up = (request.ifr_flags & IFF_UP) != 0;
  const bool measured = present && ioctl(descriptor, SIOCGIFMTU, &request) == 0;
  close(descriptor);
  if (!present) {
    return Error{"interface '" + interface +
                 "': no such interface; 'ip link' lists the interfaces of this network namespace"};
  }
  if (!up) {
    return Error{"interface '" + interface + "': it is down; 'ip link set " + interface +
                 " up' brings it up"};
  }
  if (measured && request.ifr_mtu < static_cast<int>(mtu)) {
    return Error{"interface '" + interface + "': its MTU is " + std::to_string(request.ifr_mtu) +
                 ", but the configuration has mtu = " + std::to_string(mtu) + "; 'ip link set " +
                 interface + " mtu " + std::to_string(mtu) +
                 "' raises it (do the same at the other end of the link)"};
  }
  return {};
}

Status check_af_xdp_queues(const std::string& sys, const std::string& device) {
  if (!device_name(device).starts_with("net_af_xdp")) return {};
  if (!device_argument(device, "start_queue").empty()) return {};
  const std::string interface = device_argument(device, "iface");
  std::error_code failure;
  const std::string second_queue = sys + "/class/net/" + interface + "/queues/rx-1";
  if (!std::filesystem::exists(second_queue, failure)) return {};
  return Error{"interface '" + interface +
               "': it has several receive queues, and af_xdp loses the frames of all but the "
               "first; run 'ethtool -L " +
               interface + " combined 1' before the start, or use net_af_packet"};
}

Status check_frame_room(const std::string& device, std::uint32_t mtu) {
  const std::string name = device_name(device);
  if (name.starts_with("net_af_xdp") && mtu > kAfXdpMtuMax) {
    return Error{"device '" + device + "': af_xdp supports an MTU of " +
                 std::to_string(kAfXdpMtuMax) + " at most, but the configuration has mtu = " +
                 std::to_string(mtu) + "; lower mtu, or use net_af_packet"};
  }
  if (name.starts_with("net_memif")) return check_memif_buffers(device, mtu);
  if (!name.starts_with("net_af_packet")) return {};
  const std::string given = device_argument(device, "framesz");
  const std::uint64_t frame =
      given.empty() ? kAfPacketFrameDefault : std::strtoull(given.c_str(), nullptr, 10);
  if (frame >= mtu + kEthernetBytes + kAfPacketOverhead) return {};
  // A block must consist of whole pages, whatever their size is.
  return Error{"device '" + device + "': frames of " + std::to_string(frame) +
               " bytes cannot carry an MTU of " + std::to_string(mtu) +
               "; add blocksz=65536,framesz=16384,framecnt=256 to its arguments"};
}

}  // namespace annulus::dataplane
