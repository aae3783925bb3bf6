#include "tools/cli/config/config_here.h"

#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <filesystem>

#include "dataplane/udp/udp_socket.h"
#include "node/assembly/host_lookup.h"
#include "node/assembly/memory_need.h"
#include "node/assembly/node.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/server.h"
#include "node/config/exposure.h"
#include "node/config/program_name.h"
#include "node/config/secret_file.h"
#include "node/server/telemetry/telemetry.h"
#include "proxy/protocol/tls/tls_context.h"
#include "proxy/protocol/users/password.h"

namespace annulus::tools {
namespace {

using dataplane::open_unicast_socket;

/// Why this user's processes could not keep files in `path`; empty if they could.
std::string directory_fault(const std::string& path) {
  std::error_code failure;
  std::filesystem::path part = std::filesystem::absolute(path, failure);
  // What is missing is made below the last that exists.
  while (!std::filesystem::exists(part, failure) && part.has_relative_path()) {
    part = part.parent_path();
  }
  if (!std::filesystem::is_directory(part, failure)) {
    return "'" + part.string() + "' is a file, not a directory; name another, or move it away";
  }
  if (access(part.c_str(), W_OK | X_OK) == 0) return "";
  return "this user may not write to '" + part.string() +
         "'; name a directory that it may write to, or check as the user that runs the node";
}

Result<std::unique_ptr<proxy::TlsContext>> load_tls(const TlsOptions& tls) {
  return proxy::TlsContext::load({tls.cert_file, tls.key_file, tls.client_ca_file});
}

/// Reports a CPU that [cores] names for the node, and that this machine lacks. The affinity of this
/// process does not count, because a server's unit may have another.
std::vector<std::string> core_faults(const ProcessConfig& process, const NodeConfig& node) {
  dataplane::Host host = dataplane::this_host();
  host.cpus = host.online;
  const Result<std::string> plan = core_plan_text(process, node, host);
  if (plan) return {};
  return {plan.error().message};
}

/// Of a node that is to run here.
std::vector<std::string> faults_of(const Config& config, const NodeConfig& node) {
  std::vector<std::string> found = core_faults(config.process, node);
  const ClusterConfig& cluster = config.cluster;
  if (cluster.transport == TransportKind::kUdp) {
    // Any free port: the node itself may be running.
    const auto socket = open_unicast_socket({node.address.address, 0}, cluster.mtu);
    if (!socket) found.push_back(socket.error().message);
  }
  if (!node.directory.empty()) {
    const std::string fault = directory_fault(node.directory);
    if (!fault.empty()) found.push_back("'directory': " + fault);
  }
  for (const auto& [key, file] :
       {std::pair{"'password_file': ", node.password_file},
        std::pair{"'sentinel_password_file': ", node.sentinel.password_file}}) {
    if (file.empty()) continue;
    const auto password = proxy::password_of_file(file);
    if (!password) found.push_back(key + password.error().message);
  }
  if (!node.tls.cert_file.empty()) {
    if (const auto tls = load_tls(node.tls); !tls) found.push_back(tls.error().message);
  }
  const std::string socket = telemetry_path(config.process.runtime, node.name);
  const std::string fault = directory_fault(std::filesystem::path(socket).parent_path());
  if (!fault.empty()) found.push_back("'runtime' in [process]: " + fault);
  constexpr std::size_t kSocketBytesMax = sizeof(sockaddr_un::sun_path) - 1;
  if (socket.size() > kSocketBytesMax) {
    found.push_back("'runtime' in [process]: " + socket + " is too long for a unix socket (" +
                    std::to_string(kSocketBytesMax) + " bytes at most); name a shorter directory");
  }
  return found;
}

/// Without a name, the stored files tell which nodes are here, because an address may be missing or
/// belong to a DPDK port. They cannot tell if nodes of several machines have the same directory.
std::vector<std::string> stored_settings_faults(const Config& config, const std::string& name) {
  const ClusterConfig& cluster = config.cluster;
  std::vector<const NodeConfig*> known;
  if (cluster.transport != TransportKind::kDpdk || !name.empty()) known = nodes_here(config, name);
  std::vector<std::string> found;
  for (const NodeConfig& node : cluster.nodes) {
    const bool has_own_directory =
        std::ranges::count(cluster.nodes, node.directory, &NodeConfig::directory) == 1;
    if (std::ranges::count(known, &node) == 0 && !(name.empty() && has_own_directory)) continue;
    if (const Status same = RecordedSettings::compare(cluster, node); !same) {
      found.push_back(config.path + ": " + node.name + ": " + same.error().message);
    }
  }
  return found;
}

/// Compares the file with the settings of a node of its cluster that runs on this machine.
std::string running_settings_fault(const Config& config) {
  const std::string ours = shared_settings(config.cluster);
  const std::string_view cluster_id(ours.data(), ours.find('\n') + 1);
  for (const NodeConfig& node : config.cluster.nodes) {
    const auto theirs =
        fetch_telemetry(telemetry_path(config.process.runtime, node.name), "/settings");
    if (!theirs || !theirs->starts_with(cluster_id)) continue;
    const std::string apart = settings_apart(without_memory(ours), without_memory(*theirs), false);
    const std::string ignored = config.path + ": the running cluster would ignore a server with " +
                                "this file, because it differs from " + node.name + ": ";
    if (!apart.empty()) {
      return ignored + apart + ". Restore these settings, or stop all servers before you use it";
    }
    if (without_memory(*theirs) == *theirs) return "";
    const std::string memory = settings_apart(ours, *theirs, false);
    if (memory.empty()) return "";
    return ignored + memory + ". Run `" + program_name() +
           " cluster upgrade` first, which lets 'memory_mb' differ between servers";
  }
  return "";
}

/// Returns the servers that have any of these nodes, without their other nodes.
std::vector<Server> servers_with(const ClusterConfig& cluster,
                                 const std::vector<const NodeConfig*>& nodes) {
  std::vector<Server> servers = servers_of(cluster);
  for (Server& server : servers) {
    std::erase_if(server.nodes, [&nodes](const NodeConfig& node) {
      return !std::ranges::contains(nodes, node.name, &NodeConfig::name);
    });
  }
  std::erase_if(servers, [](const Server& server) { return server.nodes.empty(); });
  return servers;
}

}  // namespace

std::vector<const NodeConfig*> nodes_here(const Config& config, const std::string& name) {
  std::vector<const NodeConfig*> nodes;
  const Result<Server> named = find_server(config, name);
  if (config.cluster.transport == TransportKind::kUdp) resolve_hosts(config.cluster);
  for (const NodeConfig& node : config.cluster.nodes) {
    const bool here = config.cluster.transport == TransportKind::kDpdk || is_on_this_machine(node);
    if (name.empty() ? here : named && named->has(node.name)) nodes.push_back(&node);
  }
  return nodes;
}

std::vector<std::string> faults_here(const Config& config, const std::string& name) {
  if (config.cluster.transport == TransportKind::kLocal) {
    return {config.path + ": transport 'local' connects only nodes in the same process, so `" +
            program_name() +
            " node` cannot "
            "use it; set transport = \"udp\" or \"dpdk\" in [cluster]"};
  }
  std::vector<std::string> all = stored_settings_faults(config, name);
  // A setting that the data has fixed cannot be changed by a stop of all servers either.
  if (const std::string fault = all.empty() ? running_settings_fault(config) : ""; !fault.empty()) {
    all.push_back(fault);
  }
  if (config.cluster.transport == TransportKind::kDpdk && name.empty()) return all;
  const std::string& secret = config.cluster.secret_file;
  if (!secret.empty() && !nodes_here(config, name).empty()) {
    if (const auto keyring = read_secret_file(secret); !keyring) {
      all.push_back(config.path + ": 'secret_file': " + keyring.error().message);
    }
  }
  std::vector<NodeConfig> nodes;
  for (const NodeConfig* node : nodes_here(config, name)) {
    for (const std::string& fault : faults_of(config, *node)) {
      all.push_back(config.path + ": " + node->name + ": " + fault);
    }
    nodes.push_back(*node);
  }
  std::ranges::move(exposure_faults(config, nodes), std::back_inserter(all));
  return all;
}

std::vector<std::string> warnings_here(const Config& config, const std::string& name) {
  std::vector<std::string> all;
  if (config.cluster.transport == TransportKind::kDpdk && name.empty()) return all;
  const std::vector<const NodeConfig*> nodes = nodes_here(config, name);
  const std::string memory = memory_warning(config, servers_with(config.cluster, nodes));
  if (!memory.empty()) all.push_back(memory);
  for (const NodeConfig* node : nodes) {
    if (node->tls.cert_file.empty()) continue;
    const auto tls = load_tls(node->tls);
    if (!tls) continue;  // faults_here() reports it
    const proxy::TlsValidity& validity = (*tls)->validity();
    const std::int64_t now = std::time(nullptr);
    for (const std::string& text : {validity.problem(now), validity.warning(now)}) {
      if (!text.empty()) all.push_back(node->name + ": " + text);
    }
  }
  return all;
}

}  // namespace annulus::tools
