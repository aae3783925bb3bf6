// The poll-mode transport as the rest of Annulus sees it: config, memory plan, factory. Includes no
// DPDK header, and is there (refusing to open anything) in a build without DPDK.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/result.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

/// DPDK's environment layer; one a process, started by the first port that opens.
struct EalConfig {
  /// Physical ports need hugepages, virtual devices do not. Without them everything runs
  /// unprivileged.
  bool hugepages = false;
  /// Shares no files with other processes, so that any number of nodes runs on a machine. Turned
  /// off, memory lies in files and `file_prefix` must be unique. Other DPDK programs (dumpcap,
  /// proc-info) cannot attach in either case: DPDK refuses them once a thread of ours is registered
  /// (rte_thread_register()), which the first that receives is.
  bool in_memory = true;
  /// Names the runtime directory, and with it the telemetry socket.
  std::string file_prefix = "annulus";
  /// MiB for all ports of the process; 0 takes what plan_dpdk_memory() says for the first port.
  std::uint32_t memory_mib = 0;
  /// PCI devices to probe besides that of the first port. All others are left alone.
  std::vector<std::string> pci_devices;
  /// Further arguments, passed on as they are: "--log-level=lib.eal:debug".
  std::vector<std::string> arguments;
};

/// One port and who we are on it.
struct DpdkConfig {
  EalConfig eal;
  /// A PCI address ("0000:01:00.0" or "01:00.0"), or a virtual device with its arguments:
  ///   net_memif0,role=client,id=0,socket=/DIR/1.sock
  ///   net_af_packet0,iface=eth1          (MTU 9000: blocksz=65536,framesz=16384,framecnt=256)
  ///   net_af_xdp0,iface=eth1
  std::string device;
  /// Our address on the port's segment, and the UDP port of the transport.
  /// open_dpdk_transports() ignores it.
  Endpoint endpoint;
  /// What an IPv4 packet may hold, kMtuMin .. 9000 on networks, up to kMtuMax on memif.
  std::uint32_t mtu = 1500;
  /// Frames that each device queue may hold; rounded to what the device offers. The roles of a
  /// port share its receive queue. Unless its `rsize` is given, memif's rings take a quarter of the
  /// larger figure, and software queues hold the rest.
  std::uint32_t rx_queue_frames = 1024;
  std::uint32_t tx_queue_frames = 1024;
  /// Received frames that all roles of the port together may hold at once: windows, assembly,
  /// queues to workers. When they are used up the device drops (rx_drop_no_buffer).
  std::uint32_t rx_frames_held = 4096;
  /// Threads that release frames without polling a transport; each keeps a cache of free ones.
  std::uint32_t threads = 4;
  /// How long to wait for the link at start before that is an error; 0 starts without one.
  /// The driver of Intel's 10GBASE-T ports (ixgbe) allows 9 s for negotiation.
  std::uint32_t link_wait_ms = 15'000;
  /// The first `rx_queues` roles get a receive queue of their own, if the device can steer frames
  /// by their UDP port. The others share these. The first role's also gets the groups' frames.
  std::uint32_t rx_queues = 1;
  /// The port has one receive queue, which a stage of its own reads for all roles.
  bool has_receiver_stage = false;
  /// The port tags its frames with this VLAN, and takes no others. With 0 it sends no tags.
  std::uint16_t vlan = 0;
  /// The roles get equal shares of a receive queue, but the first `member_roles` get more: they
  /// keep what they would have if the port had `further_thread_roles` roles fewer.
  std::uint32_t member_roles = 0;
  std::uint32_t further_thread_roles = 0;
  /// How often Transport::make_sender() will be called, for all roles together.
  std::uint32_t further_senders = 0;
  /// The port warns if its device grants fewer than `rx_queues`.
  bool expects_rx_queues = true;
  /// See router_for(). Without any, all peers are on the port's segment.
  std::vector<std::string> routers = {};
  /// One thread polls the first `waiting_roles` roles. On a hub's port, they then have a
  /// Transport::wait_descriptor().
  std::uint32_t waiting_roles = 0;
};

/// How many roles may share one port.
constexpr std::uint32_t kDpdkRolesMax = 16;
/// Roles and further senders beyond this number share transmit queues.
constexpr std::uint32_t kDpdkTransmitQueuesMax = 32;

/// What a port allocates, once, as a sum with a reason a term.
struct MemoryPlan {
  struct Term {
    std::string reason;
    std::uint64_t count = 0;
    std::uint64_t bytes_each = 0;
  };
  std::vector<Term> terms;

  std::uint64_t bytes() const {
    std::uint64_t sum = 0;
    for (const Term& term : terms) sum += term.count * term.bytes_each;
    return sum;
  }
  std::string to_string() const {
    std::string text;
    for (const Term& term : terms) {
      text += std::to_string(term.count) + " x " + std::to_string(term.bytes_each) +
              " bytes: " + term.reason + "\n";
    }
    return text + "together " + std::to_string(bytes()) + " bytes\n";
  }
};
MemoryPlan plan_dpdk_memory(const DpdkConfig& config, std::uint32_t roles = 1);

/// Starts DPDK if need be, opens the port and returns one transport for each endpoint, in order.
/// The endpoints have one IP address and different UDP ports. Each transport may be polled by a
/// different thread, often, rarely or never, and may be destroyed while the others are in use.
/// The last of them must outlive every slice that any of them handed out. The counters of the port
/// as a whole are registered with the first. `receiver` gets the stage that `config` may ask for.
Result<std::vector<std::unique_ptr<Transport>>> open_dpdk_transports(
    const DpdkConfig& config, std::span<const Endpoint> endpoints,
    std::shared_ptr<Stage>* receiver = nullptr);

/// Opens a port that serves only `config.endpoint`.
inline Result<std::unique_ptr<Transport>> open_dpdk_transport(const DpdkConfig& config) {
  auto opened = open_dpdk_transports(config, {&config.endpoint, 1});
  if (!opened) return opened.error();
  return std::move(opened->front());
}

/// Whether this program has DPDK. Without it, everything here that can fail does.
bool built_with_dpdk();

/// Gives the calling thread a cache of free frames in every pool, until it ends. Polling a port or
/// freeing a received frame does that too.
void register_dpdk_thread();

/// What the DeviceMonitor of a port counts.
enum class DeviceCounter : std::uint8_t {
  kLinkLosses,
  kLinkRecoveries,  // The link came up, or a reset succeeded and the link is up.
  kResets,          // The driver asked for one, or the port hung.
  kResetFailures,   // Each is followed by another attempt.
  kHangs,           // The port stopped working, and its driver reported nothing.
  kOutOfService,    // 1 during a reset or a recovery, and once the port has failed.
  kFailed,          // 1 once the port is lost for good. Only a new process can use it.
  kRxErrors,        // Frames that the device has refused, as damaged or too long.
  kLinkMbps,        // It is 0 while the link is down, or its speed is unknown.
  kMembersDown,     // The members of a bond that have no link.
  kCount,
};

/// Serves the registry on DPDK's telemetry socket: /annulus/counters lists "node/stage" names,
/// /annulus/counters,NODE/STAGE gives one group, likewise /annulus/latency. After the first port
/// has opened. The registry must live until another one is served. A further call returns once no
/// request reads counters that were removed before it.
Status serve_registry_on_telemetry(const Registry& registry);

}  // namespace annulus::dataplane

template <>
struct annulus::dataplane::CounterNames<annulus::dataplane::DeviceCounter> {
  static constexpr std::array<const char*, static_cast<std::size_t>(DeviceCounter::kCount)> names =
      {"link_losses",    "link_recoveries", "resets",    "reset_failures", "hangs",
       "out_of_service", "failed",          "rx_errors", "link_mbps",      "members_down"};
};
