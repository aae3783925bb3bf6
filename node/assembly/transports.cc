#include "node/assembly/transports.h"

#include <algorithm>
#include <cstdio>

#include "consensus/wire/greeting_messages.h"
#include "consensus/wire/group_feed.h"
#include "consensus/wire/hint_messages.h"
#include "dataplane/auth/authenticated_transport.h"
#include "dataplane/dpdk/bond.h"
#include "dataplane/dpdk/host_checks.h"
#include "dataplane/hosts/host_transport.h"
#include "dataplane/hosts/resolver.h"
#include "dataplane/link/link_transport.h"
#include "dataplane/offload/spreading_transport.h"
#include "dataplane/offload/transport_stage.h"
#include "dataplane/random_epoch.h"
#include "dataplane/udp/udp_transport.h"
#include "node/assembly/automatic_layout.h"
#include "node/assembly/host_lookup.h"
#include "node/assembly/node.h"
#include "node/config/secret_file.h"

namespace annulus::tools {
namespace {

using TransportResult = Result<std::unique_ptr<dataplane::Transport>>;

// These are the longest frames that must fit into one packet, with all headers.
static_assert(std::max(sizeof(consensus::Greeting) + consensus::kSettingsBytesMax,
                       sizeof(consensus::Listen)) +
                  dataplane::kEnvelopeBytes + sizeof(dataplane::HostHeader) <=
              dataplane::kMessageBytesMax);

bool is_memif(const NodeConfig& node) { return node.device.rfind("net_memif", 0) == 0; }

}  // namespace

std::string sysfs_directory_of(const NodeConfig& node) {
  const std::string interface = dataplane::kernel_interface_of(node.device);
  if (!interface.empty()) return "/sys/class/net/" + interface + "/device";
  const std::vector<std::string> devices = dataplane::pci_devices_of(node.device);
  if (devices.empty()) return "";
  return "/sys/bus/pci/devices/" + dataplane::device_name(dataplane::canonical_device(devices[0]));
}

std::uint32_t frames_held(const ClusterConfig& cluster, const NodeConfig& node) {
  const Limits& limits = cluster.limits;
  const bool retains = node.kind == NodeKind::kAcceptor;
  return (retains ? limits.retain + 2 * limits.window : 10 * limits.window) + 2'048;
}

namespace {

/// The size of a node's own pools. The replicas of a server hold frames of its acceptor too.
std::uint32_t pool_frames(const ClusterConfig& cluster, const Server& server,
                          const NodeConfig& node) {
  std::uint32_t frames = frames_held(cluster, node);
  for (const NodeConfig& other : server.nodes) {
    if (node.kind != NodeKind::kAcceptor || other.kind != NodeKind::kReplica) continue;
    frames += frames_held(cluster, other) + consensus::GroupFeed::kCapacity;
  }
  return frames;
}

TransportResult open_udp(const ClusterConfig& cluster, const dataplane::Endpoint& local,
                         std::uint32_t frames) {
  dataplane::UdpOptions options;
  options.local = local;
  options.mtu = cluster.mtu;
  options.receive_buffers = frames;
  auto opened = dataplane::UdpTransport::open(options);
  if (!opened) return opened.error();
  for (const std::string& warning : opened.value()->warnings()) {
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
  }
  return std::unique_ptr<dataplane::Transport>(std::move(opened).value());
}

Result<Transports> open_sockets(const ClusterConfig& cluster,
                                const std::vector<dataplane::Endpoint>& endpoints,
                                const std::vector<std::uint32_t>& frames) {
  Transports transports;
  for (std::size_t i = 0; i < endpoints.size(); ++i) {
    TransportResult opened = open_udp(cluster, endpoints[i], frames[i]);
    if (!opened) return opened.error();
    transports.push_back(std::move(opened).value());
  }
  return transports;
}

/// `endpoints` are those of `nodes`, followed by those of tools. They share one pool.
Result<Transports> open_port(const ClusterConfig& cluster, const std::vector<NodeConfig>& nodes,
                             const std::vector<dataplane::Endpoint>& endpoints,
                             TransportStages* stages) {
  const NodeConfig& first = nodes.front();
  dataplane::DpdkConfig config =
      port_config(cluster, stages != nullptr ? stages->process : ProcessConfig{}, nodes,
                  static_cast<std::uint32_t>(endpoints.size() - nodes.size()));
  if (stages != nullptr ? stages->has_one_thread : nodes.size() == 1) {
    config.waiting_roles = static_cast<std::uint32_t>(nodes.size());
  }
  std::shared_ptr<dataplane::Stage> receiver;
  Result<Transports> opened = dataplane::open_dpdk_transports(config, endpoints, &receiver);
  if (receiver != nullptr) stages->opened.push_back({first.name, receiver});
  return opened;
}

/// Puts the authentication of the cluster's secret, if it has one, on top of a device.
TransportResult protect(const ClusterConfig& cluster, std::unique_ptr<dataplane::Transport> device,
                        std::uint32_t frames) {
  if (cluster.secret_file.empty()) return device;
  const Result<WatchedSecret> secret = watch_secret_file(cluster.secret_file);
  if (!secret) return secret.error();
  dataplane::AuthOptions options{
      .keyring = *secret, .cluster = cluster.id, .encrypt = cluster.encrypt, .buffers = frames};
  dataplane::auth::fill_random(options.salt);
  return {std::make_unique<dataplane::AuthenticatedTransport>(std::move(device), options)};
}

/// Others know the result by `host`.
std::unique_ptr<dataplane::Transport> with_names(std::unique_ptr<dataplane::Transport> device,
                                                 std::uint32_t host) {
  return std::make_unique<dataplane::HostTransport>(std::move(device), host);
}

/// Whether the node sends through its server's sender stages. `first` is the server's first node.
bool uses_senders(const ProcessConfig& process, const NodeConfig& first, const NodeConfig& node) {
  return node.kind != NodeKind::kProxy && sender_stages_of(process, first) != 0;
}

/// Hands the work of the members' devices to the stages that [cores] asks for. `devices` begin with
/// those of `nodes`.
void add_transport_stages(const std::vector<NodeConfig>& nodes, Transports& devices,
                          TransportStages& stages) {
  std::vector<std::shared_ptr<dataplane::SenderStage>> senders;
  for (std::uint32_t i = 0; i < sender_stages_of(stages.process, nodes.front()); ++i) {
    senders.push_back(std::make_shared<dataplane::SenderStage>(i));
    stages.opened.push_back({nodes.front().name, senders.back()});
  }
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const NodeConfig& node = nodes[i];
    if (has_transport_stage(stages.process, node)) {
      const auto stage = std::make_shared<dataplane::TransportStage>(std::move(devices[i]));
      stages.opened.push_back({node.name, stage});
      devices[i] = dataplane::TransportStage::make_front(stage);
    }
    if (!uses_senders(stages.process, nodes.front(), node)) continue;
    devices[i] = std::make_unique<dataplane::SpreadingTransport>(std::move(devices[i]), senders);
  }
}

Result<std::vector<dataplane::Endpoint>> addresses_to_bind(
    const ClusterConfig& cluster, std::vector<dataplane::Endpoint> endpoints) {
  resolve_hosts(cluster);
  for (dataplane::Endpoint& endpoint : endpoints) {
    if (dataplane::is_ipv6(endpoint.address)) {
      return Error{to_string(endpoint) +
                   ": nodes and native clients use IPv4; give an IPv4 address or a host name"};
    }
    const Result<dataplane::Endpoint> resolved = dataplane::resolve(endpoint);
    if (!resolved) return resolved.error();
    endpoint = *resolved;
  }
  return endpoints;
}

/// An acceptor's log and the values that wait for the coordinator hold frames too, so the links get
/// twice the buffers. They take memory only as they are used.
std::unique_ptr<dataplane::LinkTransport> with_links(const ClusterConfig& cluster,
                                                     std::unique_ptr<dataplane::Transport> device,
                                                     std::uint32_t frames, bool is_spread) {
  dataplane::LinkOptions options{.incarnation = dataplane::random_epoch(),
                                 .reassembly_buffers = 2 * frames,
                                 .device_takes_runs = is_spread};
  // The kernel takes up to 64 KiB for a peer as one message, and most of its cost is per message.
  if (cluster.transport == TransportKind::kUdp) {
    options.packets_per_turn =
        std::max(options.packets_per_turn, 2 * (dataplane::kMtuMax / cluster.mtu));
  }
  return std::make_unique<dataplane::LinkTransport>(std::move(device), options);
}

/// The other nodes of a server reach its first acceptor through memory. `links` are by node.
void add_shortcuts(const Server& server, const std::vector<dataplane::LinkTransport*>& links) {
  const auto acceptor = std::ranges::find(server.nodes, NodeKind::kAcceptor, &NodeConfig::kind);
  if (acceptor == server.nodes.end()) return;
  dataplane::LinkTransport& receiver = *links[acceptor - server.nodes.begin()];
  for (std::size_t i = 0; i < links.size(); ++i) {
    if (server.nodes[i].kind != NodeKind::kAcceptor) links[i]->add_shortcut_to(receiver);
  }
}

}  // namespace

std::vector<dataplane::Endpoint> tool_endpoints(const ClusterConfig& cluster,
                                                const Server& server) {
  std::vector<dataplane::Endpoint> endpoints;
  dataplane::Endpoint next{server.nodes.front().address.address, UINT16_MAX};
  for (; endpoints.size() < kServerToolEndpoints; --next.port) {
    if (next.port != cluster.group.port &&
        !std::ranges::contains(cluster.nodes, next, &NodeConfig::address)) {
      endpoints.insert(endpoints.begin(), next);
    }
  }
  return endpoints;
}

DpdkOptions effective_dpdk_options(const NodeConfig& node) {
  const dataplane::DpdkConfig defaults;
  const DpdkOptions& given = node.dpdk;
  // A virtual device runs without hugepages, a physical one does not.
  const bool is_physical =
      !node.device.starts_with("net_") || !dataplane::pci_devices_of(node.device).empty();
  // The receive window follows the queue, and a standby's has to cover a long round trip.
  constexpr std::uint32_t kStandbyQueueFrames = 4'096;
  const std::uint32_t rx_frames = node.standby ? kStandbyQueueFrames : defaults.rx_queue_frames;
  return {.hugepages = given.hugepages.value_or(is_physical),
          .memory_mib = given.memory_mib.value_or(defaults.eal.memory_mib),
          .link_wait_ms = given.link_wait_ms.value_or(defaults.link_wait_ms),
          .rx_queue_frames = given.rx_queue_frames.value_or(rx_frames),
          .tx_queue_frames = given.tx_queue_frames.value_or(defaults.tx_queue_frames),
          .rx_queues = given.rx_queues,
          .vlan = given.vlan,
          .routers = given.routers};
}

dataplane::DpdkConfig port_config(const ClusterConfig& cluster, const ProcessConfig& process,
                                  const std::vector<NodeConfig>& nodes, std::uint32_t tools) {
  const NodeConfig& first = nodes.front();
  const DpdkOptions options = effective_dpdk_options(first);
  const ServerConfig* const server = cluster.server_of(first.name);
  dataplane::DpdkConfig config;
  config.eal.hugepages = *options.hugepages;
  config.eal.memory_mib = *options.memory_mib;
  config.eal.file_prefix = "annulus-" + (server != nullptr ? server->name : first.name);
  config.eal.arguments = first.eal;
  config.device = first.device;
  config.mtu = cluster.mtu;
  config.link_wait_ms = *options.link_wait_ms;
  config.rx_queue_frames = *options.rx_queue_frames;
  config.tx_queue_frames = *options.tx_queue_frames;
  config.rx_frames_held = tools * kToolFrames;
  for (const NodeConfig& node : nodes) {
    config.rx_frames_held += frames_held(cluster, node);
    if (node.kind == NodeKind::kReplica) config.threads += workers_of(process, node);
    if (node.kind != NodeKind::kProxy) ++config.member_roles;
    // A further thread has the name of its proxy; see with_proxy_threads().
    if (&*std::ranges::find(nodes, node.name, &NodeConfig::name) != &node) {
      ++config.further_thread_roles;
    }
  }
  config.rx_queues = options.rx_queues.value_or(process.automatic_rx_queues);
  config.expects_rx_queues = options.rx_queues.has_value();
  config.vlan = static_cast<std::uint16_t>(options.vlan.value_or(0));
  config.routers = options.routers;
  // A client has no table in the file, and takes the routers of the first server.
  if (cluster.find(first.name) == nullptr && config.routers.empty() && !cluster.nodes.empty()) {
    config.routers = cluster.nodes.front().dpdk.routers;
  }
  config.has_receiver_stage = has_stage(process, first.name, "receiver");
  config.further_senders = config.member_roles * sender_stages_of(process, first);
  return config;
}

Result<Transports> open_transports(const ClusterConfig& cluster, const Server& server,
                                   std::span<const dataplane::Endpoint> tools,
                                   TransportStages* stages) {
  if (cluster.transport == TransportKind::kLocal) {
    return Error{"transport 'local' connects only nodes in the same process; to run " +
                 server.name +
                 " as a separate process, set transport = \"udp\" or \"dpdk\" in [cluster]"};
  }
  std::vector<dataplane::Endpoint> endpoints;
  std::vector<std::uint32_t> frames;
  for (const NodeConfig& node : server.nodes) {
    endpoints.push_back(node.address);
    frames.push_back(pool_frames(cluster, server, node));
  }
  endpoints.insert(endpoints.end(), tools.begin(), tools.end());
  frames.resize(endpoints.size(), kToolFrames);
  const auto bound = addresses_to_bind(cluster, endpoints);
  if (!bound) return bound.error();
  Result<Transports> opened = cluster.transport == TransportKind::kUdp
                                  ? open_sockets(cluster, *bound, frames)
                                  : open_port(cluster, server.nodes, *bound, stages);
  if (!opened) return opened;
  for (std::size_t i = 0; i < endpoints.size(); ++i) {
    TransportResult device = protect(cluster, std::move(opened.value()[i]), frames[i]);
    if (!device) return device.error();
    opened.value()[i] = std::move(device).value();
  }
  for (std::size_t i = 0; i < server.nodes.size(); ++i) {
    const NodeConfig& node = server.nodes[i];
    if (node.kind == NodeKind::kProxy || node.standby || cluster.group.port == 0) continue;
    if (Status joined = opened.value()[i]->join(cluster.group); !joined) return joined.error();
  }
  if (stages != nullptr) add_transport_stages(server.nodes, *opened, *stages);
  for (std::size_t i = 0; i < endpoints.size(); ++i) {
    opened.value()[i] = with_names(std::move(opened.value()[i]), endpoints[i].address);
  }
  std::vector<dataplane::LinkTransport*> links;
  for (std::size_t i = 0; i < server.nodes.size(); ++i) {
    const bool is_spread =
        stages != nullptr && uses_senders(stages->process, server.nodes.front(), server.nodes[i]);
    auto linked = with_links(cluster, std::move(opened.value()[i]), frames[i], is_spread);
    links.push_back(linked.get());
    opened.value()[i] = std::move(linked);
  }
  // A packet wakes a sleeping acceptor sooner, which shows where no write waits for a disk.
  if (cluster.transport == TransportKind::kDpdk || cluster.durability == Durability::kDisk) {
    add_shortcuts(server, links);
  }
  return opened;
}

TransportResult open_transport(const ClusterConfig& cluster, const NodeConfig& node) {
  Result<Transports> opened = open_transports(cluster, {node.name, {node}});
  if (!opened) return opened.error();
  return std::move(opened.value().front());
}

TransportResult open_tool_socket(const ClusterConfig& cluster, const dataplane::Endpoint& local,
                                 std::uint32_t frames) {
  const auto bound = addresses_to_bind(cluster, {local});
  if (!bound) return bound.error();
  // The kernel's interface on a DPDK network may have a smaller MTU than the ports.
  dataplane::UdpOptions options{
      .local = bound->front(), .mtu = cluster.mtu, .receive_buffers = frames};
  auto opened = dataplane::UdpTransport::open(options);
  if (!opened && cluster.mtu > dataplane::UdpOptions{}.mtu) {
    options.mtu = dataplane::UdpOptions{}.mtu;
    opened = dataplane::UdpTransport::open(options);
  }
  if (!opened) return opened.error();
  TransportResult device = protect(cluster, std::move(opened).value(), frames);
  if (!device) return device;
  return with_names(std::move(device).value(), local.address);
}

TransportResult open_trial_transport(const ClusterConfig& cluster, const Server& server,
                                     const dataplane::Endpoint& local, std::uint32_t mtu) {
  if (cluster.transport == TransportKind::kUdp) {
    auto opened =
        dataplane::UdpTransport::open({.local = local, .mtu = mtu, .may_fragment = false});
    if (!opened) return opened.error();
    return {std::move(opened).value()};
  }
  dataplane::DpdkConfig port = port_config(cluster, {}, server.nodes, 0);
  port.endpoint = local;
  port.mtu = mtu;
  port.rx_frames_held = kToolFrames;
  return dataplane::open_dpdk_transport(port);
}

dataplane::Host host_of(const ClusterConfig& cluster, const Server& server) {
  dataplane::Host host = dataplane::this_host(sysfs_directory_of(server.nodes.front()));
  host.processes = 0;
  // What a log has written wakes nobody; and who yields gets little beside those who never do, so
  // that all nodes do the same.
  host.wakes =
      cluster.transport == TransportKind::kUdp && cluster.durability == Durability::kMemory;
  const NodeConfig& own = server.nodes.front();
  for (const Server& other : servers_of(cluster)) {
    const bool runs_other_nodes = std::ranges::any_of(other.nodes, [&](const NodeConfig& node) {
      const bool here =
          node.address.address == own.address.address || (is_memif(node) && is_memif(own));
      return here && !server.has(node.name);
    });
    if (other.has(own.name)) host.process = host.processes++;
    if (runs_other_nodes) ++host.processes;
  }
  host.processes = std::max(host.processes, 1u);  // a client is not among the cluster's nodes
  return host;
}

dataplane::Host host_of(const ClusterConfig& cluster, const NodeConfig& node) {
  return host_of(cluster, Server{node.name, {node}});
}

}  // namespace annulus::tools
