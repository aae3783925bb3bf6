#include "node/config/server_tables.h"

#include <algorithm>

#include "dataplane/dpdk/host_checks.h"
#include "dataplane/dpdk/routing/router.h"
#include "dataplane/hosts/host_id.h"
#include "node/config/short_servers.h"

namespace annulus::tools {
namespace {

constexpr const char* kNodeTables[] = {"[[acceptors]]", "[[replicas]]", "[[proxies]]"};
constexpr const char* kDeviceExample =
    "\"0000:01:00.0\" or \"net_memif0,role=client,socket=/run/a1.sock\"";

void read_optional(TomlReader& reader, const char* key, std::uint32_t low, std::uint32_t high,
                   std::optional<std::uint32_t>& out) {
  std::uint32_t value = low;
  reader.number(key, low, high, value);
  if (reader.has(key)) out = value;
}

std::string ip_of(const NodeConfig& node) {
  const std::string text = dataplane::to_string(node.address);
  return text.substr(0, text.rfind(':'));
}

class ServerTables {
 public:
  ServerTables(Mistakes& mistakes, const std::vector<const toml::table*>& node_tables,
               ClusterConfig& cluster)
      : mistakes_(mistakes),
        node_tables_(node_tables),
        cluster_(cluster),
        dpdk_(cluster.transport == TransportKind::kDpdk) {}

  void read(const toml::table* table) {
    TomlReader reader(mistakes_, table, "[[servers]]");
    ServerConfig server{"server" + std::to_string(cluster_.servers.size() + 1), {}};
    reader.text("name", server.name);
    check_name(reader, server.name);
    refuse_short_keys(reader);
    std::vector<std::string> names = {""};  // stays so if the key is of a wrong type
    reader.texts("nodes", names);
    if (names.empty()) {
      reader.note("nodes", "server '" + server.name + "' has no nodes; list some, or remove it");
    }
    NodeConfig port;
    read_port_keys(reader, cluster_, port);
    if (dpdk_) reader.require("device", kDeviceExample);
    cluster_.servers.push_back(server);
    const toml::array* const listed = (*table)["nodes"].as_array();
    if (listed != nullptr && listed->is_homogeneous<std::string>()) {
      for (const std::string& name : names) add_node(reader, name, port);
    }
    reader.finish();
  }

  /// After all servers have been read.
  void check_ports() {
    if (!dpdk_) return;
    for (const ServerConfig& server : cluster_.servers) {
      if (!server.nodes.empty()) first_nodes_.emplace_back(&server, cluster_.find(server.nodes[0]));
    }
    for (const NodeConfig& node : cluster_.nodes) {
      const ServerConfig* const own = cluster_.server_of(node.name);
      if (own == nullptr && !table_of(node)->contains("device")) {
        const char* const table = kNodeTables[static_cast<std::size_t>(node.kind)];
        mistakes_.note(
            table_of(node),
            std::string(table) + " has no 'device'; list '" + node.name +
                "' in the 'nodes' of a [[servers]] table, or add, for example: device = " +
                kDeviceExample);
      }
      check_address(node, own);
      check_router(node);
    }
  }

 private:
  const toml::table* table_of(const NodeConfig& node) const {
    return node_tables_[static_cast<std::size_t>(&node - cluster_.nodes.data())];
  }

  void check_name(TomlReader& reader, const std::string& name) {
    if (!is_plain_name(name)) {
      reader.note("name", "'" + name +
                              "' is not a server name: use letters, digits, '-' and '_'; it "
                              "becomes part of file names");
    }
    if (cluster_.find(name) != nullptr ||
        std::ranges::count(cluster_.servers, name, &ServerConfig::name) != 0) {
      reader.note("name", "the name '" + name +
                              "' is used twice; give each server and each node a name of its own");
    }
  }

  void add_node(TomlReader& reader, const std::string& name, const NodeConfig& port) {
    ServerConfig& server = cluster_.servers.back();
    const auto node = std::ranges::find(cluster_.nodes, name, &NodeConfig::name);
    if (node == cluster_.nodes.end()) {
      reader.note("nodes", "server '" + server.name + "' lists '" + name +
                               "', which is not a node; the nodes are: " + cluster_.names());
      return;
    }
    if (const ServerConfig* const other = cluster_.server_of(name)) {
      reader.note("nodes", "'" + name + "' is already listed by server '" + other->name +
                               "'; a node runs on one server, so list it once");
      return;
    }
    server.nodes.push_back(name);
    for (const char* key : kPortKeys) {
      if (!dpdk_ || !table_of(*node)->contains(key)) continue;
      mistakes_.note(table_of(*node)->get(key), "'" + name + "' uses the port of server '" +
                                                    server.name + "'; move '" + key +
                                                    "' to that [[servers]] table");
    }
    node->device = port.device;
    node->eal = port.eal;
    node->dpdk = port.dpdk;
  }

  /// The address of a host name is known only when the port is opened.
  void check_router(const NodeConfig& node) {
    const std::vector<std::string>& routers = node.dpdk.routers;
    const auto is_valid = [](const std::string& text) {
      return dataplane::parse_router(text).ok();
    };
    if (node.address.address <= dataplane::kHostIdLast || !std::ranges::all_of(routers, is_valid)) {
      return;
    }
    const auto router = dataplane::router_for(routers, node.address.address);
    if (!router) mistakes_.note(table_of(node)->get("address"), router.error().message);
  }

  /// A port has one IP address, and no second port may answer ARP requests for it.
  void check_address(const NodeConfig& node, const ServerConfig* own) {
    if (node.address.port == 0) return;  // reported where it was read
    for (const auto& [listed, first_node] : first_nodes_) {
      const ServerConfig& server = *listed;
      const NodeConfig& first = *first_node;
      const bool same = first.address.address == node.address.address;
      if (first.address.port == 0 || same == (&server == own)) continue;
      if (same && own != nullptr && own < &server) continue;  // reported for the later server
      const std::string has = "'" + node.name + "' has the IP address " + ip_of(node);
      mistakes_.note(
          table_of(node)->get("address"),
          same ? has + ", which belongs to the port of server '" + server.name +
                     "'; two processes cannot share a port or its address, so list the node in "
                     "that server's 'nodes', or give it another address"
               : has + ", but '" + first.name + "' on the same server '" + server.name + "' has " +
                     ip_of(first) +
                     "; a device has one IP address, so let the nodes differ in the UDP port only");
    }
  }

  Mistakes& mistakes_;
  const std::vector<const toml::table*>& node_tables_;
  ClusterConfig& cluster_;
  const bool dpdk_;
  std::vector<std::pair<const ServerConfig*, const NodeConfig*>> first_nodes_;
};

}  // namespace

bool is_plain_name(const std::string& name) {
  return !name.empty() && name.size() <= 64 &&
         std::all_of(name.begin(), name.end(),
                     [](unsigned char c) { return std::isalnum(c) != 0 || c == '-' || c == '_'; });
}

void read_port_keys(TomlReader& reader, const ClusterConfig& cluster, NodeConfig& node) {
  std::string device = "net_";  // stays so if the key is missing or of a wrong type
  reader.text("device", device);
  if (reader.has("device")) node.device = device;
  const Status named = dataplane::check_device_name(device);
  if (!named && cluster.transport == TransportKind::kDpdk) {
    reader.note("device", named.error().message);
  }
  reader.texts("eal", node.eal);
  bool hugepages = false;
  reader.boolean("hugepages", hugepages);
  if (reader.has("hugepages")) node.dpdk.hugepages = hugepages;
  read_optional(reader, "memory_mib", 0, 1u << 20, node.dpdk.memory_mib);
  read_optional(reader, "rx_queues", 1, 16, node.dpdk.rx_queues);
  read_optional(reader, "vlan", 1, 4'094, node.dpdk.vlan);
  reader.texts("routers", node.dpdk.routers);
  for (const std::string& text : node.dpdk.routers) {
    const auto router = dataplane::parse_router(text);
    if (!router) reader.note("routers", router.error().message);
  }
  read_optional(reader, "link_wait_ms", 0, 600'000, node.dpdk.link_wait_ms);
  read_optional(reader, "rx_queue_frames", 64, 32'768, node.dpdk.rx_queue_frames);
  read_optional(reader, "tx_queue_frames", 64, 32'768, node.dpdk.tx_queue_frames);
  for (const char* key : kPortKeys) {
    if (cluster.transport == TransportKind::kDpdk || !reader.has(key)) continue;
    reader.note(
        key, "'" + std::string(key) + "' has no meaning without transport = \"dpdk\"; remove it");
  }
}

void read_servers(Mistakes& mistakes, const std::vector<const toml::table*>& server_tables,
                  const std::vector<const toml::table*>& node_tables, ClusterConfig& cluster) {
  ServerTables tables(mistakes, node_tables, cluster);
  for (const toml::table* table : server_tables) tables.read(table);
  tables.check_ports();
}

}  // namespace annulus::tools
