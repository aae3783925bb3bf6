// What the machine must offer before DPDK can use it, checked beforehand because DPDK's own
// messages do not say how to mend it. Knows no DPDK.
#pragma once

#include <cstdint>
#include <string>

#include "dataplane/result.h"

namespace annulus::dataplane {

/// Whether the device string names a PCI device rather than a virtual one.
bool is_pci_device(const std::string& device);

/// Refuses a string that can name no DPDK device: an empty one, a kernel interface's name, or a
/// wrong bond.
Status check_device_name(const std::string& device);

/// The device as DPDK and /sys name it: "0000:0a:00.0" of "0A:00.0". Virtual ones stay as they are.
std::string canonical_device(const std::string& device);

/// "net_memif0" of "net_memif0,role=client".
std::string device_name(const std::string& device);

/// The value of one argument of a device string; empty when it has none.
std::string device_argument(const std::string& device, const std::string& key);

/// The kernel's interface below an AF_PACKET or AF_XDP device. It is empty for any other device.
std::string kernel_interface_of(const std::string& device);

/// Whether a memif device is told to share the frames themselves (zero-copy), not copies of them.
bool shares_memory(const std::string& device);

/// The canonical device, with what a memif device string may leave out: that its socket is a file
/// rather than an abstract name, a hardware address of its own, the same at every start, and
/// buffers that hold a frame of `mtu` each.
std::string complete_device(const std::string& device, std::uint32_t own_address,
                            std::uint32_t mtu);

/// Refuses a PCI device that is not there, has the wrong kernel driver, shares its IOMMU group with
/// a device of the kernel, or is bound to uio behind an IOMMU that translates. `sys` is /sys.
Status check_pci_device(const std::string& sys, const std::string& device);

/// The directory from which DPDK loads its drivers; empty in a build without DPDK.
std::string driver_directory();

/// Refuses when less than `mib` of hugepages is to be had. `sys` is /sys.
Status check_hugepages(const std::string& sys, std::uint64_t mib);

/// Refuses a kernel network interface (of af_packet and af_xdp) that is not there, is down, or
/// carries less than `mtu`.
Status check_interface(const std::string& interface, std::uint32_t mtu);

/// Fails if an af_xdp device would miss frames, because its interface has several receive queues
/// and the device string does not choose one. `sys` is /sys.
Status check_af_xdp_queues(const std::string& sys, const std::string& device);

/// Refuses device arguments that cannot carry `mtu`; DPDK would drop the long frames silently.
Status check_frame_room(const std::string& device, std::uint32_t mtu);

}  // namespace annulus::dataplane
