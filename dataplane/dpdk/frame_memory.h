// How many frames of which size a port needs: the sums behind MemoryPlan. Knows no DPDK.
#pragma once

#include <cstdint>
#include <string>

#include "dataplane/dpdk/dpdk.h"

namespace annulus::dataplane {

/// An mbuf counts its bytes in 16 bits, headroom and framing included.
constexpr std::uint32_t kDpdkMtuMax = 65'280;

/// Frames that are taken from or given to a device in one call.
constexpr std::uint32_t kBurstFrames = 32;
/// Frames of one role that may wait in software for room in the device's transmit queue.
constexpr std::uint32_t kBacklogFrames = 512;

/// Frames that the hub queues for a port whose ring is full.
constexpr std::uint32_t switch_queue_frames(std::uint32_t mtu) {
  return mtu <= 9'216 ? 1'024 : 256;
}

/// The device string with everything that follows from the config, such as memif's ring size.
std::string device_to_open(const DpdkConfig& config);

/// Frames that may be on their way to the port before any is dropped. `descriptors` is the size of
/// the receive queue as DPDK reports it; virtual devices ignore that and have rings of their own.
std::uint32_t port_queue_frames(const DpdkConfig& config, std::uint32_t descriptors);

/// The receive queues that the port asks its device for.
std::uint32_t rx_queues_wanted(const DpdkConfig& config, std::uint32_t roles);

/// The size of each receive queue but the first, of `queues` in all.
std::uint32_t further_queue_frames(std::uint32_t first_queue_frames, std::uint32_t queues);

/// One role's share of a receive queue of `queue_frames` that all roles have in common.
std::uint32_t queue_share(const DpdkConfig& config, std::uint32_t queue_frames, std::uint32_t roles,
                          std::uint32_t role);

/// The capacity of each ring that leads to a role.
std::uint32_t inbox_frames(const DpdkConfig& config, std::uint32_t roles);

struct FrameCounts {
  std::uint32_t rx = 0;
  std::uint32_t tx = 0;
};
FrameCounts frame_counts(const DpdkConfig& config, std::uint32_t roles = 1);

/// Bytes that one frame buffer must hold for this device and MTU.
std::uint32_t frame_data_bytes(const std::string& device, std::uint32_t mtu);

/// What the EAL must be given so that `bytes` of pools fit: drivers and allocator take the rest.
std::uint32_t eal_memory_mib(std::uint64_t bytes);

}  // namespace annulus::dataplane
