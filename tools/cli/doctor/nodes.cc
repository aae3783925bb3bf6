#include "tools/cli/doctor/nodes.h"

#include <linux/magic.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <algorithm>
#include <filesystem>

#include "dataplane/dpdk/bond.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/udp/udp_socket.h"
#include "node/assembly/automatic_layout.h"
#include "node/assembly/log_file.h"
#include "node/assembly/proxy_threads.h"
#include "node/assembly/server.h"
#include "node/assembly/transports.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/config/config_here.h"
#include "tools/cli/doctor/mtu.h"
#include "tools/cli/doctor/multicast.h"
#include "tools/cli/doctor/pci_port.h"
#include "tools/cli/doctor/placement.h"

namespace annulus::doctor {
namespace {

using tools::NodeConfig;
using tools::Server;
namespace fs = std::filesystem;

/// The last part of a path that exists.
fs::path existing(fs::path path) {
  std::error_code failure;
  while (!fs::exists(path, failure) && path.has_relative_path()) path = path.parent_path();
  return path;
}

/// Checkpoints and the log then compete for the device, which about halves the peak rate of writes.
bool shares_device_with_log(const fs::path& place, const Server& server) {
  const auto device_of = [](const fs::path& path) {
    struct stat status {};
    return stat(path.c_str(), &status) == 0 ? std::optional(status.st_dev) : std::nullopt;
  };
  return std::ranges::any_of(server.nodes, [&](const NodeConfig& other) {
    return other.kind == tools::NodeKind::kAcceptor && !other.directory.empty() &&
           device_of(existing(fs::absolute(other.directory))) == device_of(place);
  });
}

Finding check_disk(const NodeConfig& node, const Server& server) {
  Finding finding{.subject = node.name + ": disk", .state = node.directory};
  const fs::path place = existing(fs::absolute(node.directory));
  struct statfs system {};
  if (statfs(place.c_str(), &system) == 0 && system.f_type == TMPFS_MAGIC) {
    finding.health = Health::kWeak;
    finding.state += " is in memory (tmpfs)";
    finding.reason = "what is stored there does not survive a restart of the machine";
    finding.fix = "name a directory on a disk";
  }
  if (node.kind != tools::NodeKind::kAcceptor) {
    if (finding.health == Health::kGood && shares_device_with_log(place, server)) {
      finding.state += ", beside the log; 'state_directory' on a second device allows more writes";
    }
    return finding;
  }
  std::error_code failure;
  const std::uint64_t wanted = std::uint64_t{node.log_mb} << 20;
  const std::uint64_t free = fs::space(place, failure).available;
  if (failure || fs::exists(tools::log_path(node), failure) || free >= wanted) return finding;
  finding.health = Health::kBad;
  finding.state += ": " + std::to_string(free >> 20) + " MiB are free";
  finding.reason = "the log takes " + std::to_string(node.log_mb) + " MiB at start";
  finding.fix = "make room, lower log_mb, or name a directory on another disk";
  return finding;
}

/// The process that `name` describes; without a name, all that may run on this machine.
std::vector<Server> servers_here(const tools::Config& config, const std::string& name) {
  if (!name.empty()) {
    Result<Server> server = tools::find_server(config, name);
    return server ? std::vector{std::move(server).value()} : std::vector<Server>{};
  }
  const std::vector<const NodeConfig*> nodes = tools::nodes_here(config);
  std::vector<Server> servers = tools::servers_of(config.cluster);
  std::erase_if(servers, [&](const Server& server) {
    return std::ranges::none_of(nodes, [&](const auto* node) { return server.has(node->name); });
  });
  return servers;
}

std::string port_name(const Server& server) {
  return dataplane::device_name(dataplane::canonical_device(server.nodes.front().device));
}

/// Servers on different machines often have their ports at the same PCI address. Without --name any
/// of `candidates` may be the one that runs here. A bond counts as its first member.
PciPort port_of(const tools::ClusterConfig& cluster, const Server& server,
                const std::vector<Server>& candidates) {
  PciPort port{server.name, server.nodes.front().device, server.nodes.front().eal, {}};
  const std::vector<std::string> devices = dataplane::pci_devices_of(port.device);
  if (!devices.empty()) port.device = devices.front();
  for (const Server& candidate : candidates) {
    if (port_name(candidate) != port_name(server)) continue;
    for (const NodeConfig& node : candidate.nodes) {
      port.own_names.insert(node.name);
      if (const auto* table = cluster.server_of(node.name)) port.own_names.insert(table->name);
    }
  }
  return port;
}

/// The memory that the server's process reserves for its port. Beside its nodes it has the roles
/// that serve local tools, which hold few frames.
std::uint64_t port_memory_mib(const tools::Config& laid_out, const Server& server) {
  const dataplane::DpdkConfig config = tools::port_config(
      laid_out.cluster, laid_out.process, server.nodes, tools::kServerToolEndpoints);
  if (config.eal.memory_mib != 0) return config.eal.memory_mib;
  const auto roles = static_cast<std::uint32_t>(server.nodes.size() + tools::kServerToolEndpoints);
  return dataplane::eal_memory_mib(dataplane::plan_dpdk_memory(config, roles).bytes());
}

/// A virtual device over a kernel interface needs that interface up, and its link.
Finding check_virtual_device(const tools::ClusterConfig& cluster, const Server& server) {
  const std::string subject = server.name + ": device";
  const std::string& device = server.nodes.front().device;
  const std::string interface = dataplane::device_argument(device, "iface");
  if (interface.empty()) return {subject, Health::kGood, device, "", ""};
  Finding finding =
      finding_of(subject, dataplane::check_interface(interface, cluster.mtu), interface + " is up");
  if (finding.health != Health::kGood || dataplane::interface_has_link(interface)) return finding;
  return {subject, Health::kBad, interface + " has no link", "nothing can be sent or received",
          "check the cable and the switch port"};
}

/// Devices of shared memory have no network that could drop multicast.
bool uses_network(const tools::ClusterConfig& cluster, const Server& server) {
  const std::string& device = server.nodes.front().device;
  return cluster.transport != tools::TransportKind::kDpdk ||
         !(device.starts_with("net_memif") || device.starts_with("net_ring"));
}

/// A trial would take the frames of a running server, if their card can be opened twice.
std::optional<Finding> check_mtu(const Machine& machine, const tools::Config& config,
                                 const Server& server, std::uint32_t trial_seconds) {
  const bool has_card = !dataplane::pci_devices_of(server.nodes.front().device).empty();
  if (trial_seconds != 0 && has_card &&
      in_use_by_owner(machine, port_of(config.cluster, server, {server}))) {
    return Finding{server.name + ": MTU", Health::kWeak, "not tried",
                   "the server is using its port", "stop all servers for the trial"};
  }
  return advise_on_mtu(config, server, trial_seconds);
}

/// The process behind the telemetry socket of one of the server's nodes. The kernel gives its
/// number in this process's namespace, or 0 if it has none there.
std::optional<RunningServer> find_running(const tools::Config& config, const Server& server) {
  for (const NodeConfig& node : server.nodes) {
    const auto connection =
        tools::request_telemetry(tools::telemetry_path(config.process.runtime, node.name),
                                 "/status", std::chrono::seconds(2));
    ucred peer{};
    socklen_t bytes = sizeof peer;
    if (!connection || getsockopt(connection->get(), SOL_SOCKET, SO_PEERCRED, &peer, &bytes) != 0) {
      continue;
    }
    RunningServer running{server.name, peer.pid};
    if (const std::string card = tools::sysfs_directory_of(node); !card.empty()) {
      running.port_cpus = dataplane::read_cpu_list(card + "/local_cpulist");
    }
    return running;
  }
  return std::nullopt;
}

}  // namespace

std::vector<Finding> check_nodes(const Machine& machine, const tools::Config& config,
                                 const std::string& name, const TrialSeconds& trials) {
  std::vector<Finding> findings;
  for (const std::string& fault : tools::faults_here(config, name)) {
    findings.push_back(finding_of("configuration", Error{fault}, ""));
  }
  const tools::ClusterConfig& cluster = config.cluster;
  const bool dpdk = cluster.transport == tools::TransportKind::kDpdk;
  const std::vector<Server> servers = servers_here(config, name);
  for (const Server& server : servers) {
    const std::vector<std::string> devices = dataplane::pci_devices_of(server.nodes.front().device);
    for (const std::string& device : devices) {
      PciPort port = port_of(cluster, server, servers);
      port.device = device;
      std::ranges::copy(check_pci_port(machine, port), std::back_inserter(findings));
    }
    if (dpdk && devices.empty()) findings.push_back(check_virtual_device(cluster, server));
    if (cluster.group.port != 0 && uses_network(cluster, server)) {
      findings.push_back(check_multicast(cluster, server));
    } else if (const auto advice = advise_on_multicast(cluster, server, trials.multicast)) {
      findings.push_back(*advice);
    }
    if (const auto advice = check_mtu(machine, config, server, trials.mtu))
      findings.push_back(*advice);
    for (const NodeConfig& node : server.nodes) {
      if (!node.directory.empty()) findings.push_back(check_disk(node, server));
    }
    if (const std::optional<RunningServer> running = find_running(config, server)) {
      std::ranges::copy(check_placement(machine, *running), std::back_inserter(findings));
    }
  }
  return findings;
}

HugepageNeeds hugepage_needs(const Machine& machine, const tools::Config& config,
                             const std::string& name) {
  HugepageNeeds needs;
  if (config.cluster.transport != tools::TransportKind::kDpdk) return needs;
  const std::vector<Server> servers = servers_here(config, name);
  std::map<std::string, std::uint64_t> counted_mib;  // by port, which only one process can open
  for (const Server& server : servers) {
    if (!*tools::effective_dpdk_options(server.nodes.front()).hugepages) continue;
    const PciPort port = port_of(config.cluster, server, servers);
    if (in_use_by_owner(machine, port)) continue;
    std::uint64_t& counted = counted_mib[port_name(server)];
    tools::Config laid_out = config;
    laid_out.process = with_automatic_layout(config, server, host_of(config.cluster, server));
    const std::uint64_t mib =
        std::max(counted, port_memory_mib(laid_out, with_proxy_threads(laid_out, server)));
    needs[numa_node_of(machine, port)] += mib - std::exchange(counted, mib);
  }
  return needs;
}

}  // namespace annulus::doctor
