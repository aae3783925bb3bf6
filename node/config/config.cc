#include "node/config.h"

#include <algorithm>
#include <map>
#include <sstream>

#include <iomanip>
#include "consensus/wire/greeting_messages.h"
#include "consensus/wire/messages.h"
#include "dataplane/hash.h"
#include "node/config/partitions.h"
#include "node/services.h"

namespace annulus::tools {
namespace {

constexpr const char* kModes[] = {"smr", "client-server"};
constexpr const char* kTransports[] = {"local", "udp", "dpdk"};
constexpr const char* kDisseminations[] = {"multicast", "fanout", "ring"};
constexpr const char* kDurabilities[] = {"memory", "disk"};
constexpr const char* kNodeKinds[] = {"acceptor", "replica", "proxy"};

/// Optimal string alignment: insertions, deletions, substitutions, neighbours swapped.
std::size_t edit_distance(const std::string& a, const std::string& b) {
  std::vector<std::vector<std::size_t>> cost(a.size() + 1, std::vector<std::size_t>(b.size() + 1));
  for (std::size_t i = 0; i <= a.size(); ++i) cost[i][0] = i;
  for (std::size_t j = 0; j <= b.size(); ++j) cost[0][j] = j;
  for (std::size_t i = 1; i <= a.size(); ++i) {
    for (std::size_t j = 1; j <= b.size(); ++j) {
      const std::size_t differs = a[i - 1] == b[j - 1] ? 0 : 1;
      cost[i][j] = std::min({cost[i - 1][j] + 1, cost[i][j - 1] + 1, cost[i - 1][j - 1] + differs});
      if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1]) {
        cost[i][j] = std::min(cost[i][j], cost[i - 2][j - 2] + 1);
      }
    }
  }
  return cost[a.size()][b.size()];
}

/// As a TOML array of basic strings.
std::string quoted_list(const std::vector<std::string>& texts) {
  std::ostringstream out;
  for (const std::string& text : texts)
    out << (&text == texts.data() ? "" : ", ") << std::quoted(text);
  return "[" + out.str() + "]";
}

/// "[limits] window = 256" by what stands before " = ".
std::map<std::string, std::string> by_key(std::string_view lines) {
  std::map<std::string, std::string> all;
  while (!lines.empty()) {
    const std::string_view line = lines.substr(0, lines.find('\n'));
    lines.remove_prefix(std::min(lines.size(), line.size() + 1));
    const std::size_t equals = std::min(line.find(" = "), line.size());
    all.emplace(line.substr(0, equals), line.substr(std::min(equals + 3, line.size())));
  }
  return all;
}

/// "1 at 10.0.0.1:4000, 2 at 10.0.0.2:4000"
template <typename Members>
std::string list_members(const Members& members) {
  std::string text;
  for (const auto& each : members) {
    text += (text.empty() ? "" : ", ") + std::to_string(raw(each.id)) + " at " +
            dataplane::to_string(each.endpoint);
    if constexpr (requires { each.partitions; }) {
      if (each.partitions == consensus::kAllPartitions) continue;
      text += " of partitions " + std::to_string(raw(each.partitions));
    }
  }
  return text;
}

/// Writes the effective configuration, section by section.
class Writer {
 public:
  Writer() { out_ << std::boolalpha; }

  /// With `shared`, it writes only what must be equal on all nodes.
  void cluster(const ClusterConfig& cluster, bool shared = false) {
    out_ << "[cluster]\nid = " << cluster.id << "\nmode = \"" << to_string(cluster.mode)
         << "\"\ntransport = \"" << to_string(cluster.transport) << "\"\ndurability = \""
         << to_string(cluster.durability) << "\"\n";
    out_ << "dissemination = \"" << to_string(cluster.dissemination) << "\"\n";
    if (cluster.group.port != 0) out_ << "group = \"" << to_string(cluster.group) << "\"\n";
    out_ << "mtu = " << cluster.mtu << "\n";
    if (cluster.partitions > 1) out_ << "partitions = " << cluster.partitions << "\n";
    if (!shared && !cluster.scripts_across_groups) out_ << "scripts_across_groups = false\n";
    if (cluster.has_tags_without_partitions()) out_ << "hash_tags = true\n";
    if (!shared && !cluster.secret_file.empty()) {
      out_ << "secret_file = " << std::quoted(cluster.secret_file)
           << "\nencrypt = " << cluster.encrypt << "\n";
    }
    if (!shared && cluster.sentinel_name != ClusterConfig{}.sentinel_name) {
      out_ << "sentinel_name = " << std::quoted(cluster.sentinel_name) << "\n";
    }
    if (!shared && cluster.sentinel_spread) out_ << "sentinel_spread = true\n";
    if (!shared && cluster.sentinel_replica_role) out_ << "sentinel_replica_role = true\n";
    if (!shared && !cluster.preferred_coordinator.empty()) {
      out_ << "preferred_coordinator = " << std::quoted(cluster.preferred_coordinator) << "\n";
    }
    out_ << "\n[limits]\n";
    const Limits& limits = cluster.limits;
    out_ << "window = " << limits.window << "\nretain = " << limits.retain
         << "\nretain_mb = " << limits.retain_mb << "\nvalue_bytes = " << limits.value_bytes
         << "\nsessions = " << limits.sessions
         << "\nsession_memory_mb = " << limits.session_memory_mb << "\n";
    for (const ServiceConfig& service : cluster.services) {
      out_ << "\n[[services]]\nname = \"" << service.name << "\"\n";
      if (shared) out_ << "position = " << &service - cluster.services.data() + 1 << "\n";
      // The limits of the built-in services are replicated state, so their memory may differ.
      if (!shared || (service.name != "kv" && service.name != "btree")) {
        out_ << "memory_mb = " << service.memory_mb << "\n";
      }
      if (!shared && !service.maxmemory_policy.empty()) {
        out_ << "maxmemory_policy = \"" << service.maxmemory_policy << "\"\n";
      }
      if (!service.skip.empty()) out_ << "skip = " << quoted_list(service.skip) << "\n";
      if (service.partitions_begin.empty()) continue;
      out_ << "partitions_begin = [";
      for (const std::uint64_t key : service.partitions_begin) {
        out_ << (key == service.partitions_begin.front() ? "" : ", ") << key;
      }
      out_ << "]\n";
    }
  }

  void node(const NodeConfig& node) {
    constexpr const char* kTables[] = {"acceptors", "replicas", "proxies"};
    out_ << "\n[[" << kTables[static_cast<std::size_t>(node.kind)] << "]]\nname = \"" << node.name
         << "\"\nid = " << consensus::raw(node.id) << "\naddress = \"" << to_string(node.address)
         << "\"\n";
    if (node.founding_group != 1) out_ << "founding_group = " << node.founding_group << "\n";
    if (node.partitions != consensus::kAllPartitions) {
      out_ << "partitions = [";
      const char* separator = "";
      for (std::uint32_t partition = 0; partition < 64; ++partition) {
        if ((consensus::raw(node.partitions) >> partition & 1) == 0) continue;
        out_ << separator << partition;
        separator = ", ";
      }
      out_ << "]\n";
    }
  }

  /// What of a node only the machine it runs on cares about.
  void placement(const NodeConfig& node) {
    if (node.joins) out_ << "joins = true\n";
    if (node.standby) {
      out_ << "standby = true\nstandby_partition = " << node.standby_partition << "\n";
    }
    if (node.kind == NodeKind::kProxy) {
      out_ << "listen = \"" << to_string(node.listen) << "\"\n";
      out_ << "command_deadline_ms = " << node.command_deadline_ms << "\n";
      if (node.wait_while_unready) out_ << "wait_while_unready = true\n";
      if (node.override_default_user) out_ << "override_default_user = true\n";
      if (node.trust_stale_users) out_ << "trust_stale_users = true\n";
      if (node.maxclients != NodeConfig{}.maxclients) {
        out_ << "maxclients = " << node.maxclients << "\n";
      }
      if (node.timeout_seconds != 0) out_ << "timeout = " << node.timeout_seconds << "\n";
      const SentinelConfig& sentinel = node.sentinel;
      if (sentinel.listen.port != 0) {
        out_ << "sentinel_listen = \"" << to_string(sentinel.listen) << "\"\n";
      }
      for (const auto& [key, path] : {std::pair{"password_file", node.password_file},
                                      std::pair{"sentinel_password_file", sentinel.password_file},
                                      std::pair{"announce_host", sentinel.announce_host},
                                      std::pair{"tls_cert_file", node.tls.cert_file},
                                      std::pair{"tls_key_file", node.tls.key_file},
                                      std::pair{"tls_client_ca_file", node.tls.client_ca_file}}) {
        if (!path.empty()) out_ << key << " = " << std::quoted(path) << "\n";
      }
    }
    if (node.transfer_mb_per_second != NodeConfig{}.transfer_mb_per_second) {
      out_ << "transfer_mb_per_second = " << node.transfer_mb_per_second << "\n";
    }
    if (!node.directory.empty()) {
      out_ << "directory = " << std::quoted(node.directory) << "\n";
      if (node.kind == NodeKind::kAcceptor) out_ << "log_mb = " << node.log_mb << "\n";
      // The default is left out, so that a release without this key can read the file.
      if (node.replay_mb != NodeConfig{}.replay_mb)
        out_ << "replay_mb = " << node.replay_mb << "\n";
    }
  }

  void port(const NodeConfig& node) {
    if (node.device.empty()) return;
    out_ << "device = " << std::quoted(node.device) << "\neal = " << quoted_list(node.eal) << "\n";
    const DpdkOptions& dpdk = node.dpdk;
    if (dpdk.hugepages) out_ << "hugepages = " << *dpdk.hugepages << "\n";
    if (dpdk.memory_mib) out_ << "memory_mib = " << *dpdk.memory_mib << "\n";
    if (dpdk.rx_queues) out_ << "rx_queues = " << *dpdk.rx_queues << "\n";
    if (dpdk.vlan) out_ << "vlan = " << *dpdk.vlan << "\n";
    if (!dpdk.routers.empty()) out_ << "routers = " << quoted_list(dpdk.routers) << "\n";
    if (dpdk.link_wait_ms) out_ << "link_wait_ms = " << *dpdk.link_wait_ms << "\n";
    if (dpdk.rx_queue_frames) out_ << "rx_queue_frames = " << *dpdk.rx_queue_frames << "\n";
    if (dpdk.tx_queue_frames) out_ << "tx_queue_frames = " << *dpdk.tx_queue_frames << "\n";
  }

  void server(const ServerConfig& server) {
    out_ << "\n[[servers]]\nname = " << std::quoted(server.name)
         << "\nnodes = " << quoted_list(server.nodes) << "\n";
  }

  void process(const ProcessConfig& process) {
    out_ << "\n[cores]\n";
    for (const auto& [role, list] : process.cores) {
      out_ << std::quoted(role) << " = " << std::quoted(list) << "\n";
    }
    out_ << "\n[process]\nexecution = \"" << process.execution << "\"\nrecovery = \""
         << process.recovery << "\"\nidle = \"" << process.idle
         << "\"\nspeculation = " << process.speculation << "\nspeculate_writes = \""
         << process.speculate_writes << "\"\nbatch_commands = " << process.batch_commands
         << "\nverify_state = " << process.verify_state << "\ncompress = " << process.compress
         << "\nreads = \"" << process.reads << "\"\n";
    if (process.clocks_never_stop) out_ << "clocks_never_stop = true\n";
    if (process.trusted_network) out_ << "trusted_network = true\n";
    if (process.race != "auto") out_ << "race = " << std::quoted(process.race) << "\n";
    if (process.automatic_proxy_threads) {
      out_ << "proxy_threads = \"auto\"\n";
    } else if (process.proxy_threads != 1) {
      out_ << "proxy_threads = " << process.proxy_threads << "\n";
    }
    if (!process.runtime.empty()) out_ << "runtime = " << std::quoted(process.runtime) << "\n";
    if (process.metrics.port != 0) {
      out_ << "metrics = \"" << to_string(process.metrics) << "\"\n";
    }
  }

  std::string text() const { return out_.str(); }

 private:
  std::ostringstream out_;
};

}  // namespace

const std::vector<std::string>& recovery_mode_names() {
  static const std::vector<std::string> kNames{"ranges", "ondemand", "speedy", "classic"};
  return kNames;
}

const std::vector<std::string>& speculate_writes_names() {
  static const std::vector<std::string> kNames{"auto", "on", "off"};
  return kNames;
}

const char* to_string(Mode mode) { return kModes[static_cast<std::size_t>(mode)]; }
const char* to_string(TransportKind kind) { return kTransports[static_cast<std::size_t>(kind)]; }
const char* to_string(Durability durability) {
  return kDurabilities[static_cast<std::size_t>(durability)];
}
const char* to_string(NodeKind kind) { return kNodeKinds[static_cast<std::size_t>(kind)]; }
std::string with_article(NodeKind kind) {
  return std::string(kind == NodeKind::kAcceptor ? "an " : "a ") + to_string(kind);
}
const char* to_string(consensus::Dissemination dissemination) {
  return kDisseminations[static_cast<std::size_t>(dissemination)];
}

std::uint32_t ClusterConfig::count(NodeKind kind) const {
  return static_cast<std::uint32_t>(std::count_if(
      nodes.begin(), nodes.end(), [kind](const NodeConfig& node) { return node.kind == kind; }));
}

const NodeConfig* ClusterConfig::find(const std::string& name) const {
  for (const NodeConfig& node : nodes) {
    if (node.name == name) return &node;
  }
  return nullptr;
}

const ServerConfig* ClusterConfig::find_server(const std::string& name) const {
  const auto found = std::ranges::find(servers, name, &ServerConfig::name);
  return found == servers.end() ? nullptr : &*found;
}

const ServerConfig* ClusterConfig::server_of(const std::string& node) const {
  for (const ServerConfig& server : servers) {
    if (std::ranges::count(server.nodes, node) != 0) return &server;
  }
  return nullptr;
}

bool ClusterConfig::prefers(const NodeConfig& acceptor) const {
  const ServerConfig* const server = server_of(acceptor.name);
  return acceptor.kind == NodeKind::kAcceptor &&
         (acceptor.name == preferred_coordinator ||
          (server != nullptr && server->name == preferred_coordinator));
}

std::string ClusterConfig::names() const {
  std::string names;
  for (const NodeConfig& node : nodes) names += (names.empty() ? "" : ", ") + node.name;
  return names;
}

std::string nearest_name(const std::string& word, const std::vector<std::string>& known) {
  std::string best;
  // A third of the word wrong is a slip; more is another word.
  std::size_t least = std::max<std::size_t>(2, word.size() / 3) + 1;
  for (const std::string& name : known) {
    const std::size_t distance = edit_distance(word, name);
    if (distance < least) {
      least = distance;
      best = name;
    }
  }
  return best;
}

consensus::Configuration ring_configuration(const ClusterConfig& cluster) {
  consensus::Configuration ring;
  ring.group = cluster.group;
  ring.dissemination = cluster.dissemination;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind == NodeKind::kAcceptor && !node.joins) {
      ring.acceptors.push_back({node.id, node.address});
    }
    if (node.kind == NodeKind::kReplica && !node.joins && !node.standby) {
      ring.learners.push_back({node.id, node.address, founding_partitions(cluster, node)});
    }
  }
  return ring;
}

consensus::Configuration client_configuration(const ClusterConfig& cluster) {
  consensus::Configuration ring = ring_configuration(cluster);
  ring.epoch = 0;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind == NodeKind::kAcceptor && node.joins) {
      ring.acceptors.push_back({node.id, node.address});
    }
    // Initial members may have been deleted, and a client needs a replica for each partition.
    if (node.kind == NodeKind::kReplica && node.joins) {
      ring.learners.push_back({node.id, node.address, node.partitions});
    }
  }
  return ring;
}

std::string to_toml(const Config& config) {
  Writer writer;
  writer.cluster(config.cluster);
  for (const NodeConfig& node : config.cluster.nodes) {
    writer.node(node);
    writer.placement(node);
    if (config.cluster.server_of(node.name) == nullptr) writer.port(node);
  }
  for (const ServerConfig& server : config.cluster.servers) {
    writer.server(server);
    const NodeConfig* first = server.nodes.empty() ? nullptr : config.cluster.find(server.nodes[0]);
    if (first != nullptr) writer.port(*first);
  }
  writer.process(config.process);
  return writer.text();
}

consensus::SettingsFingerprint fingerprint(const ClusterConfig& cluster) {
  const auto hash_of = [](const ClusterConfig& hashed) {
    Writer writer;
    writer.cluster(hashed, true);
    const std::string text = writer.text();
    return dataplane::hash_bytes(std::as_bytes(std::span(text)));
  };
  ClusterConfig free = cluster;
  for (ServiceConfig& service : free.services) {
    if (!memory_may_decide_results(service.name)) service.memory_mb = 0;
  }
  return {hash_of(cluster), hash_of(free)};
}

std::string shared_settings(const ClusterConfig& cluster) {
  Writer writer;
  writer.cluster(cluster, true);
  std::istringstream lines(writer.text());
  std::string text;
  std::string table;
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with('[')) table = line;
    if (line.empty() || line.starts_with('[')) continue;
    if (table == "[[services]]") table += " " + line.substr(line.find('"'));
    if (!line.starts_with("name = ")) text += table + " " + line + "\n";
  }
  const consensus::Configuration ring = ring_configuration(cluster);
  const std::string members = "[[acceptors]] = " + list_members(ring.acceptors) +
                              "\n[[replicas]] = " + list_members(ring.learners) + "\n";
  if (text.size() + members.size() <= consensus::kSettingsBytesMax) return text + members;
  return text + "[[acceptors]] and [[replicas]] = list " +
         std::to_string(dataplane::hash_bytes(std::as_bytes(std::span(members)))) + "\n";
}

std::string without_memory(std::string_view settings) {
  constexpr std::string_view kTable = "[[services]] \"";
  std::istringstream lines{std::string(settings)};
  std::string kept;
  for (std::string line; std::getline(lines, line);) {
    const std::size_t end = line.find("\" memory_mb = ");
    const bool is_memory = line.starts_with(kTable) && end != std::string::npos;
    if (!is_memory || memory_may_decide_results(line.substr(kTable.size(), end - kTable.size()))) {
      kept += line + "\n";
    }
  }
  return kept;
}

std::string settings_apart(std::string_view ours, std::string_view theirs, bool members_count) {
  const auto here = by_key(ours);
  auto there = by_key(theirs);
  std::string text;
  const auto tell = [&](const std::string& key, const std::string& other, const std::string& own) {
    const bool members = key.starts_with("[[acceptors") || key.starts_with("[[replicas");
    if (other == own || (members && !members_count)) return;
    text += (text.empty() ? "" : "; ") + key + " is " + other + " there, and " + own + " here";
  };
  for (const auto& [key, value] : here) {
    const auto found = there.find(key);
    tell(key, found == there.end() ? "absent" : found->second, value);
    if (found != there.end()) there.erase(found);
  }
  for (const auto& [key, value] : there) tell(key, value, "absent");
  return text;
}

}  // namespace annulus::tools
