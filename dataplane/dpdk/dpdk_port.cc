#include "dataplane/dpdk/dpdk_port.h"

#include <algorithm>
#include <cstdio>

#include "dataplane/dpdk/bond.h"
#include "dataplane/dpdk/eal.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/host_checks.h"
#include "dataplane/frame.h"

namespace annulus::dataplane {
namespace {

static_assert(kDpdkRolesMax <= BurstGuard::kFirstTransmitQueue);
static_assert(kDpdkTransmitQueuesMax <= BurstGuard::kTransmitQueuesMax);

Status check_config(const DpdkConfig& config) {
  if (Status status = check_device_name(config.device); !status) return status;
  if (config.mtu < kMtuMin || config.mtu > kDpdkMtuMax) {
    return Error{"device '" + config.device + "': mtu = " + std::to_string(config.mtu) +
                 " is not between " + std::to_string(kMtuMin) + " and " +
                 std::to_string(kDpdkMtuMax) +
                 "; use 1500, or 9000 if the network supports jumbo frames"};
  }
  const std::pair<const char*, std::uint32_t> queues[] = {
      {"rx_queue_frames", config.rx_queue_frames}, {"tx_queue_frames", config.tx_queue_frames}};
  for (const auto& [name, frames] : queues) {
    if (frames >= 64 && frames <= 32'768) continue;
    return Error{"device '" + config.device + "': " + name + " = " + std::to_string(frames) +
                 " is not between 64 and 32768; 1024 suits most devices"};
  }
  return {};
}

Status check_endpoints(const std::string& device, std::span<const Endpoint> endpoints) {
  const std::string where = "device '" + device + "': ";
  if (endpoints.empty() || endpoints.size() > kDpdkRolesMax) {
    return Error{where + "a port serves between 1 and " + std::to_string(kDpdkRolesMax) +
                 " endpoints, and " + std::to_string(endpoints.size()) + " were requested"};
  }
  for (const Endpoint& endpoint : endpoints) {
    const std::string named = where + "'" + to_string(endpoint) + "' ";
    if (endpoint.address == 0 || endpoint.port == 0 || endpoint.multicast()) {
      return Error{named +
                   "is not a unicast endpoint; write the node's IP address and UDP port, such as "
                   "10.77.0.1:4000"};
    }
    if (endpoint.address != endpoints.front().address) {
      return Error{named + "and '" + to_string(endpoints.front()) +
                   "' share the port; give them the same IP address and different UDP ports"};
    }
    if (std::count(endpoints.begin(), endpoints.end(), endpoint) > 1) {
      return Error{named + "is used twice; give each node its own UDP port"};
    }
  }
  return {};
}

/// Starts DPDK and finds the device. One log covers both, because the EAL probes PCI devices while
/// it starts and reports their failures only there.
Result<std::unique_ptr<EthernetDevice>> probe_device(const DpdkConfig& config,
                                                     std::span<const Endpoint> endpoints) {
  const EalLog said;
  const auto roles = static_cast<std::uint32_t>(endpoints.size());
  std::vector<std::uint16_t> udp_ports;
  for (const Endpoint& endpoint : endpoints) udp_ports.push_back(endpoint.port);
  EalConfig eal = config.eal;
  const std::vector<std::string> own = pci_devices_of(config.device);
  eal.pci_devices.insert(eal.pci_devices.begin(), own.begin(), own.end());
  const std::uint32_t memory_mib = eal.memory_mib != 0
                                       ? eal.memory_mib
                                       : eal_memory_mib(plan_dpdk_memory(config, roles).bytes());
  if (Status status = start_eal(eal, memory_mib); !status) return status.error();
  return EthernetDevice::probe(
      {.device = device_to_open(config),
       .mtu = config.mtu,
       .rx_queue_frames = config.rx_queue_frames,
       .tx_queue_frames = config.tx_queue_frames,
       .tx_queues_wanted = std::min(roles + config.further_senders, kDpdkTransmitQueuesMax),
       .link_wait_ms = config.link_wait_ms,
       .rx_queues_wanted = rx_queues_wanted(config, roles),
       .udp_ports = udp_ports,
       .vlan = config.vlan,
       .expects_rx_queues = config.expects_rx_queues,
       .wants_doorbell = config.waiting_roles != 0 && !config.has_receiver_stage});
}

/// Adds the amount to set, if the pools failed because the configured memory is too small.
Error with_memory_needed(Error error, const DpdkConfig& config, std::uint32_t roles) {
  const std::uint32_t needed_mib = eal_memory_mib(plan_dpdk_memory(config, roles).bytes());
  if (config.eal.memory_mib != 0 && config.eal.memory_mib < needed_mib) {
    error.message += "; this port needs memory_mib = " + std::to_string(needed_mib);
  }
  return error;
}

/// The device's own, or for one that has none (ring) a locally administered one of our address.
MacAddress own_mac(const MacAddress& of_device, std::uint32_t address) {
  if (of_device != MacAddress{}) return of_device;
  return {{0x02, 0x00, static_cast<std::uint8_t>(address >> 24),
           static_cast<std::uint8_t>(address >> 16), static_cast<std::uint8_t>(address >> 8),
           static_cast<std::uint8_t>(address)}};
}

RoleInboxes make_inboxes(const DpdkConfig& config, std::span<const Endpoint> endpoints) {
  const auto roles = static_cast<std::uint32_t>(endpoints.size());
  RoleInboxes inboxes;
  for (std::uint32_t role = 0; role < roles; ++role) {
    inboxes.push_back(
        std::make_unique<RoleInbox>(endpoints[role], role, roles, inbox_frames(config, roles)));
  }
  return inboxes;
}

std::vector<std::uint32_t> queue_shares(const DpdkConfig& config, std::uint32_t queue_frames,
                                        std::uint32_t roles) {
  if (roles == 1) return {queue_frames};
  std::vector<std::uint32_t> shares;
  for (std::uint32_t role = 0; role < roles; ++role) {
    shares.push_back(std::clamp(queue_share(config, queue_frames, roles, role), 1U,
                                inbox_frames(config, roles)));
  }
  return shares;
}

}  // namespace

Result<std::shared_ptr<DpdkPort>> DpdkPort::open(DpdkConfig config,
                                                 std::span<const Endpoint> endpoints) {
  if (Status status = check_config(config); !status) return status.error();
  if (Status status = check_endpoints(config.device, endpoints); !status) return status.error();
  config.endpoint = endpoints.front();
  if (const Result<Router> router = router_for(config.routers, config.endpoint.address); !router) {
    return Error{"device '" + config.device + "': " + router.error().message};
  }
  const auto roles = static_cast<std::uint32_t>(endpoints.size());
  auto device = probe_device(config, endpoints);
  if (!device) return device.error();
  auto pools = create_pools(config, roles, device.value()->numa_node());
  if (!pools) return with_memory_needed(pools.error(), config, roles);
  if (Status status = device.value()->configure(pools->rx.get()); !status) {
    device.value().reset();  // It may refer to the pools.
    return status.error();
  }
  std::shared_ptr<DpdkPort> port(
      new DpdkPort(config, endpoints, std::move(pools).value(), std::move(device).value()));
  if (Status status = port->monitor_.start(); !status) return status.error();
  port->distributors_.resize(port->device_->rx_queues());  // It may have started with fewer.
  // Some drivers add queues when XDP is attached, so this cannot be checked earlier. It is only a
  // warning, because the operator may have steered all frames to the first queue.
  if (const Status status = check_af_xdp_queues("/sys", config.device); !status) {
    std::fprintf(stderr, "warning: %s\n", status.error().message.c_str());
  }
  // memif offers its peer no buffers before the first poll; what arrives that early is lost, as
  // anything sent to a host that is not up yet.
  std::array<rte_mbuf*, kBurstFrames> early;
  rte_pktmbuf_free_bulk(early.data(),
                        port->device_->receive(port->device_->claim_receive_queue(), early));
  return port;
}

Result<DpdkPort::Pools> DpdkPort::create_pools(const DpdkConfig& config, std::uint32_t roles,
                                               int numa_node) {
  const FrameCounts counts = frame_counts(config, roles);
  const std::uint32_t data_bytes = frame_data_bytes(config.device, config.mtu);
  const std::string name = device_name(config.device);
  auto rx = MbufPool::create(name + "_rx", counts.rx, data_bytes, numa_node);
  if (!rx) return rx.error();
  auto tx = MbufPool::create(name + "_tx", counts.tx, data_bytes, numa_node);
  if (!tx) return tx.error();
  return Pools{std::move(rx).value(), std::move(tx).value()};
}

DpdkPort::DpdkPort(const DpdkConfig& config, std::span<const Endpoint> endpoints, Pools pools,
                   std::unique_ptr<EthernetDevice> device)
    : pools_(std::move(pools)),
      device_(std::move(device)),
      mac_(own_mac(device_->mac(), config.endpoint.address)),
      frame_bytes_max_(config.mtu - kIpUdpHeaderBytes),
      queue_frames_(port_queue_frames(config, device_->rx_descriptors())),
      role_queue_frames_(
          queue_shares(config, queue_frames_, static_cast<std::uint32_t>(endpoints.size()))),
      inbox_frames_(inbox_frames(config, static_cast<std::uint32_t>(endpoints.size()))),
      inboxes_(make_inboxes(config, endpoints)),
      monitor_(*device_),
      stack_(mac_, config.endpoint.address, config.mtu,
             router_for(config.routers, config.endpoint.address).value()),
      has_receiver_stage_(config.has_receiver_stage) {
  for (std::uint16_t queue = 0; queue < device_->rx_queues(); ++queue) {
    distributors_.push_back(std::make_unique<PacketDistributor>(
        *device_, queue, monitor_, pools_.rx.get(), stack_, inboxes_, mac_));
  }
  const auto roles = static_cast<std::uint32_t>(endpoints.size());
  // Enough for a full ring to each other role and for all that the roles hold. This is ordinary
  // memory, and only the buffers that get used are ever touched.
  const std::uint32_t buffers =
      (roles - 1) * inbox_frames(config, roles) + config.rx_frames_held + 1;
  for (std::uint32_t role = 0; roles > 1 && role < roles; ++role) {
    sibling_pools_.push_back(std::make_unique<BufferPool>(buffers, frame_bytes_max_));
  }
}

Status DpdkPort::join(std::uint32_t role, const Endpoint& group) {
  if (!group.multicast() || group.port == 0) {
    return Error{std::string("group '").append(to_string(group)) +
                 "' is not a multicast group with a port; use an address in 224.0.0.0/4, such as "
                 "239.77.0.1:4100"};
  }
  if (inboxes_[role]->accepts(group)) return {};
  if (!std::ranges::all_of(distributors_, [&](const auto& each) { return each->admit(group); })) {
    return Error{"group " + to_string(group) + ": a port joins at most " +
                 std::to_string(kGroupsMax) + " multicast groups"};
  }
  inboxes_[role]->join(group);
  constexpr std::uint32_t kAllHosts = 0xe0000001;  // IGMP queries are sent to this group.
  if (Status status = device_->admit_multicast(multicast_mac(kAllHosts)); !status) return status;
  return device_->admit_multicast(multicast_mac(group.address));
}

void DpdkPort::register_counters(Registry& registry, const std::string& node) const {
  for (std::size_t queue = 0; queue < distributors_.size(); ++queue) {
    const std::string label = queue == 0 ? node : node + ".queue" + std::to_string(queue + 1);
    distributors_[queue]->register_counters(registry, label);
    const std::uint64_t capacity =
        queue == 0 ? queue_frames_ : device_->rx_descriptors(static_cast<std::uint16_t>(queue));
    registry.add({label, "receive_queue", "capacity", [capacity] { return capacity; }});
  }
  if (has_receiver_stage_) registry.add(node + ".receiver", "transport", receiver_counters_);
  registry.add(node, "net_stack", stack_.counters());
  registry.add(node, "device", monitor_.counters());
}

}  // namespace annulus::dataplane
