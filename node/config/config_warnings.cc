#include "node/config/config_warnings.h"

#include <algorithm>

#include "node/config/exposure.h"
#include "node/config/initial_members.h"
#include "node/config/program_name.h"

namespace annulus::tools {
namespace {

std::string comma_list(const std::vector<std::string>& names) {
  std::string text;
  for (const std::string& name : names) text += (text.empty() ? "" : ", ") + name;
  return text;
}

/// Logs are trimmed only up to what replicas have on their disks. Returns "" if all is well.
std::string diskless_warning(const ClusterConfig& cluster) {
  if (cluster.durability != Durability::kDisk || cluster.mode != Mode::kSmr) return "";
  std::vector<std::string> diskless;
  std::uint64_t held = 0;
  std::uint64_t stored = 0;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    held |= raw(node.partitions);
    if (node.directory.empty()) {
      diskless.push_back(node.name);
    } else {
      stored |= raw(node.partitions);
    }
  }
  if (diskless.empty()) return "";
  const char* const effect =
      held != stored
          ? "the acceptors' logs are never trimmed, and the cluster stops when they are full"
          : "fewer disks have the state once the acceptors' logs are trimmed";
  return "durability is \"disk\", but there is no 'directory' for " + comma_list(diskless) +
         ", so " + effect + "; give each its own, such as directory = \"/var/lib/annulus/" +
         diskless.front() + "\"";
}

/// A way to protect a proxy's Redis port.
struct Protection {
  const char* key;
  bool (*is_set)(const NodeConfig& proxy);
  const char* without;  // what the proxy does without it
};
constexpr Protection kProtections[] = {
    {"password_file", [](const NodeConfig& proxy) { return !proxy.password_file.empty(); },
     "asks for no password, unless ANNULUS_PASSWORD is set for it"},
    {"tls_cert_file", [](const NodeConfig& proxy) { return !proxy.tls.cert_file.empty(); },
     "serves its clients without TLS"},
    {"tls_client_ca_file",
     [](const NodeConfig& proxy) { return !proxy.tls.client_ca_file.empty(); },
     "asks for no client certificate"},
};

/// Every proxy gives access to all data, so the least protected one decides how safe that is.
void warn_of_weaker_proxies(const ClusterConfig& cluster, std::vector<std::string>& warnings) {
  for (const Protection& protection : kProtections) {
    const auto model = std::ranges::find_if(cluster.nodes, protection.is_set);
    for (const NodeConfig& node : cluster.nodes) {
      if (model == cluster.nodes.end() || node.kind != NodeKind::kProxy ||
          protection.is_set(node)) {
        continue;
      }
      warnings.push_back(node.name + " is less protected than " + model->name + ": it has no '" +
                         protection.key + "', so it " + protection.without +
                         "; add that key to its table");
    }
  }
}

}  // namespace

std::vector<std::string> weaker_proxies(const ClusterConfig& cluster) {
  std::vector<std::string> warnings;
  warn_of_weaker_proxies(cluster, warnings);
  return warnings;
}

std::vector<std::string> config_warnings(const ClusterConfig& cluster, const ProcessConfig& process,
                                         const std::vector<std::string>& unnamed) {
  std::vector<std::string> warnings;
  if (cluster.mode == Mode::kSmr && cluster.count(NodeKind::kAcceptor) == 1) {
    warnings.emplace_back("a single acceptor survives no failure; list 3 outside of experiments");
  }
  if (const Status initial_members = check_initial_members(cluster);
      !initial_members && !has_joiners(cluster)) {
    warnings.push_back("--bootstrap will be refused: " + initial_members.error().message);
  }
  if (std::string warning = diskless_warning(cluster); !warning.empty()) {
    warnings.push_back(std::move(warning));
  }
  const auto is_reached = [&](const NodeConfig& node) { return is_on_network(cluster, node); };
  if (cluster.secret_file.empty() && !process.trusted_network &&
      std::ranges::any_of(cluster.nodes, is_reached)) {
    warnings.push_back(
        "there is no 'secret_file' in [cluster], so servers will refuse to start on their network "
        "addresses; create one with `" +
        program_name() + " keygen FILE`");
  }
  warn_of_weaker_proxies(cluster, warnings);
  // This is no error, so that the servers still start after the named one has been removed.
  if (!cluster.preferred_coordinator.empty() &&
      std::ranges::none_of(cluster.nodes,
                           [&](const auto& node) { return cluster.prefers(node); })) {
    warnings.push_back(
        "'preferred_coordinator' in [cluster] has no effect, because '" +
        cluster.preferred_coordinator +
        "' is neither an acceptor nor a server with one; correct or delete that line");
  }
  if (cluster.mode == Mode::kSmr && process.reads == "ordered") {
    warnings.emplace_back(
        "with reads = \"ordered\" in [process], every read goes to all servers and into their "
        "logs, "
        "and takes as long as a write; delete that line, and reads stay linearizable");
  }
  if (process.reads == "lease" && !process.uses_lease()) {
    warnings.emplace_back(
        "reads = \"lease\" in [process] has no effect, so reads go by index, which relies on no "
        "clock; delete that line, or add clocks_never_stop = true if this machine is never paused, "
        "migrated live or resumed from a snapshot");
  }
  if (has_joiners(cluster) && !unnamed.empty()) {
    warnings.push_back("the names " + comma_list(unnamed) +
                       " come from the order of the tables, so deleting a table would rename "
                       "other nodes; first give each table its name, as name = \"" +
                       unnamed.front() + "\"");
  }
  return warnings;
}

}  // namespace annulus::tools
