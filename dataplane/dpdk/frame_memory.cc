#include "dataplane/dpdk/frame_memory.h"

#include <algorithm>
#include <bit>
#include <cstdlib>

#include "dataplane/dpdk/bond.h"
#include "dataplane/dpdk/ethernet_device.h"
#include "dataplane/dpdk/host_checks.h"
#include "dataplane/dpdk/mbuf_pool.h"

namespace annulus::dataplane {
namespace {

bool is_memif(const DpdkConfig& config) { return config.device.starts_with("net_memif"); }

/// Any thread may free a received frame, but only those that poll the port free a sent one.
FrameCounts cached(const DpdkConfig& config, std::uint32_t roles) {
  // The receiver stage, the thread that opened the port and the device monitor have caches too.
  const std::uint32_t pollers = roles + 3;
  return {.rx = (config.threads + pollers) * MbufPool::kCachedMax,
          .tx = (pollers + config.further_senders) * MbufPool::kCachedMax};
}

constexpr std::uint32_t kMemifRingLog2Max = 14;

std::uint32_t memif_ring_frames(const DpdkConfig& config) {
  const std::string log2 = device_argument(device_to_open(config), "rsize");
  return 1u << std::min<std::uint64_t>(std::strtoul(log2.c_str(), nullptr, 10), kMemifRingLog2Max);
}

/// What devices keep in rings of their own, whatever queue sizes were asked for.
FrameCounts device_rings(const DpdkConfig& config) {
  const std::string name = device_name(config.device);
  // It keeps its fill ring full, and copies what it sends into frames of the same pool: a ring each
  // of XSK_RING_PROD__DEFAULT_NUM_DESCS.
  if (name.starts_with("net_af_xdp")) return {.rx = 2 * 2048};
  // With zero-copy, both rings refer to frames; those sent come back when the next ones are.
  if (!name.starts_with("net_memif") || !shares_memory(config.device)) return {};
  return {.rx = memif_ring_frames(config), .tx = memif_ring_frames(config)};
}

/// Each member of a bond has all queues of its own. A card keeps its receive queues full, and frees
/// a sent frame only when it needs the descriptor again, so idle queues hold their frames too.
FrameCounts device_queues(const DpdkConfig& config, std::uint32_t roles) {
  const auto cards = std::max(static_cast<std::uint32_t>(bond_members(config.device).size()), 1U);
  const std::uint32_t queues = rx_queues_wanted(config, roles);
  // A device that grants fewer queues makes them longer, but together no longer than the first.
  const std::uint32_t further =
      queues == 1 ? 0
                  : std::max(config.rx_queue_frames,
                             (queues - 1) * further_queue_frames(config.rx_queue_frames, queues));
  return {.rx = cards * (config.rx_queue_frames + further),
          .tx = cards * (roles + config.further_senders) * config.tx_queue_frames};
}

}  // namespace

std::uint32_t rx_queues_wanted(const DpdkConfig& config, std::uint32_t roles) {
  return config.has_receiver_stage ? 1 : std::clamp(config.rx_queues, 1U, roles);
}

std::uint32_t further_queue_frames(std::uint32_t first_queue_frames, std::uint32_t queues) {
  constexpr std::uint32_t kLeast = 128;
  const std::uint32_t share = std::bit_floor(first_queue_frames / (queues - 1));
  return std::min(std::max(share, kLeast), first_queue_frames);
}

std::string device_to_open(const DpdkConfig& config) {
  std::string device = complete_device(config.device, config.endpoint.address, config.mtu);
  if (!is_memif(config)) return device;
  // A ring cycles through all its buffers however few frames wait, so a large one pushes everything
  // else out of the CPU's caches. The software queues on both sides hold what does not fit.
  if (device_argument(device, "rsize").empty()) {
    const std::uint32_t frames =
        std::max(std::max(config.rx_queue_frames, config.tx_queue_frames) / 4, 2 * kBurstFrames);
    device += ",rsize=" + std::to_string(std::bit_width(frames - 1));
  }
  if (device_argument(device, "bsize").empty() && !shares_memory(device)) {
    device +=
        ",bsize=" + std::to_string((config.mtu + EthernetDevice::kFramingBytes + 63) / 64 * 64);
  }
  return device;
}

std::uint32_t port_queue_frames(const DpdkConfig& config, std::uint32_t descriptors) {
  if (is_memif(config)) {
    const bool behind_hub = device_argument(config.device, "role") != "server";
    return memif_ring_frames(config) + (behind_hub ? switch_queue_frames(config.mtu) : 0);
  }
  if (config.device.starts_with("net_af_packet")) {
    constexpr std::uint32_t kRingDefault = 512;
    const std::string given = device_argument(config.device, "framecnt");
    const std::uint64_t frames = std::strtoul(given.c_str(), nullptr, 10);
    return frames == 0 ? kRingDefault : std::min<std::uint64_t>(frames, 32'768);
  }
  return descriptors;
}

std::uint32_t queue_share(const DpdkConfig& config, std::uint32_t queue_frames, std::uint32_t roles,
                          std::uint32_t role) {
  const std::uint32_t of_member = queue_frames / (roles - config.further_thread_roles);
  if (role < config.member_roles) return of_member;
  return (queue_frames - config.member_roles * of_member) / (roles - config.member_roles);
}

std::uint32_t inbox_frames(const DpdkConfig& config, std::uint32_t roles) {
  // A lone role queues only the part of a burst that its caller had no room for.
  if (roles == 1) return kBurstFrames;
  // Twice the largest share, so that a role that falls behind for a moment loses no frames that
  // the device's queue would have kept.
  const std::uint32_t doubled = 2 * port_queue_frames(config, config.rx_queue_frames);
  return std::bit_ceil(std::max(queue_share(config, doubled, roles, 0), kBurstFrames));
}

FrameCounts frame_counts(const DpdkConfig& config, std::uint32_t roles) {
  const FrameCounts rings = device_rings(config);
  const FrameCounts queues = device_queues(config, roles);
  const std::uint32_t senders = roles + config.further_senders;
  return {.rx = rings.rx + queues.rx + config.rx_frames_held + kBurstFrames +
                roles * inbox_frames(config, roles) + cached(config, roles).rx,
          .tx = rings.tx + queues.tx + senders * (kBacklogFrames + 1) + cached(config, roles).tx};
}

std::uint32_t frame_data_bytes(const std::string& device, std::uint32_t mtu) {
  // Drivers of real ports write in units of 1 KiB and want 2 KiB at least.
  constexpr std::uint32_t kUnit = 1024;
  constexpr std::uint32_t kMost = UINT16_MAX - RTE_PKTMBUF_HEADROOM;
  static_assert(kDpdkMtuMax + EthernetDevice::kFramingBytes <= kMost);
  const std::uint32_t units = (mtu + EthernetDevice::kFramingBytes + kUnit - 1) / kUnit;
  const std::uint32_t bytes = std::clamp(units * kUnit, 2 * kUnit, kMost);
  // The receive queue of af_packet demands room for a whole frame of the kernel's ring; the peer of
  // memif with zero-copy writes as much as its buffers are said to hold.
  const bool packet = device_name(device).starts_with("net_af_packet");
  const std::string given = device_argument(device, packet ? "framesz" : "bsize");
  const std::uint64_t demanded = std::strtoull(given.c_str(), nullptr, 10);
  return static_cast<std::uint32_t>(std::clamp<std::uint64_t>(demanded, bytes, kMost));
}

std::uint32_t eal_memory_mib(std::uint64_t bytes) {
  constexpr std::uint64_t kMib = 1024 * 1024;
  // A sixteenth for the allocator, 24 MiB for drivers: rings, statistics, device tables.
  return static_cast<std::uint32_t>((bytes + bytes / 16 + kMib - 1) / kMib + 24);
}

MemoryPlan plan_dpdk_memory(const DpdkConfig& config, std::uint32_t roles) {
  const std::uint64_t frame =
      MbufPool::mbuf_bytes(frame_data_bytes(config.device, config.mtu), config.eal.hugepages);
  const FrameCounts caches = cached(config, roles);
  const std::uint64_t each_role = roles;
  const std::uint64_t each_sender = roles + config.further_senders;
  const FrameCounts rings = device_rings(config);
  const FrameCounts queues = device_queues(config, roles);
  return {
      {{"frames in the receive queues", queues.rx, frame},
       {"frames in rings of the device's own", rings.rx + rings.tx, frame},
       {"received frames that the node holds", config.rx_frames_held, frame},
       {"the burst in hand, received", kBurstFrames, frame},
       {"received frames that wait for their role", each_role * inbox_frames(config, roles), frame},
       {"free frames in the threads' caches, received", caches.rx, frame},
       {"frames in the transmit queues", queues.tx, frame},
       {"frames that wait for a transmit queue", each_sender * (kBacklogFrames + 1), frame},
       {"free frames in the threads' caches, sent", caches.tx, frame}}};
}

}  // namespace annulus::dataplane
