#include "node/config/short_servers.h"

#include <algorithm>
#include <charconv>
#include <optional>

#include "node/config/secret_file.h"
#include "node/config/server_tables.h"

namespace annulus::tools {
namespace {

constexpr std::string_view kNumberedPrefix = "server";
constexpr std::uint32_t kServerNumberMax = 9'999;
constexpr std::size_t kShortNameBytesMax = 55;  // A node's name has 64 bytes with "-acceptor".

/// A server passes these keys on to one of its nodes.
constexpr std::pair<const char*, NodeKind> kPassedKeys[] = {
    {"log_mb", NodeKind::kAcceptor},
    {"replay_mb", NodeKind::kReplica},
    {"transfer_mb_per_second", NodeKind::kReplica},
    {"partitions", NodeKind::kReplica},
    {"founding_group", NodeKind::kReplica},
    {"password_file", NodeKind::kProxy},
    {"tls_cert_file", NodeKind::kProxy},
    {"tls_key_file", NodeKind::kProxy},
    {"tls_client_ca_file", NodeKind::kProxy},
    {"command_deadline_ms", NodeKind::kProxy},
    {"maxclients", NodeKind::kProxy},
    {"timeout", NodeKind::kProxy},
    {"wait_while_unready", NodeKind::kProxy},
    {"override_default_user", NodeKind::kProxy},
    {"trust_stale_users", NodeKind::kProxy},
    {"sentinel_password_file", NodeKind::kProxy},
    {"announce_host", NodeKind::kProxy}};

/// Returns 7 for "server7".
std::optional<std::uint32_t> number_in_name(const std::string& name) {
  if (!name.starts_with(kNumberedPrefix)) return std::nullopt;
  const std::string digits = name.substr(kNumberedPrefix.size());
  std::uint32_t number = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), number);
  const bool fits = number >= 1 && number <= kServerNumberMax && digits == std::to_string(number);
  return fits ? std::optional(number) : std::nullopt;
}

/// Any other name gets a higher number, from its FNV-1a hash.
std::uint32_t server_number(const std::string& name) {
  if (const auto number = number_in_name(name)) return *number;
  constexpr std::uint32_t kHashedNumbers = 339'000;
  static_assert(3 * (kServerNumberMax + kHashedNumbers) < consensus::kFirstAssignedId);
  std::uint32_t hash = 2'166'136'261;
  for (const char c : name) hash = (hash ^ static_cast<unsigned char>(c)) * 16'777'619;
  return kServerNumberMax + 1 + hash % kHashedNumbers;
}

std::string name_of_node(const std::string& server, NodeKind kind) {
  const auto number = number_in_name(server);
  return number ? to_string(kind) + std::to_string(*number) : server + "-" + to_string(kind);
}

std::string host_and_port(const std::string& host, std::uint32_t port) {
  const bool is_ipv6 = std::ranges::count(host, ':') > 1 && !host.starts_with('[');
  return (is_ipv6 ? "[" + host + "]" : host) + ":" + std::to_string(port);
}

void read_listening_host(TomlReader& reader, const char* key, std::string& out) {
  if (!reader.text(key, out) || dataplane::parse_endpoint(host_and_port(out, 1))) return;
  reader.note(key, "'" + std::string(key) + "' is '" + out +
                       "'; write a host name or an IP address without a port, and set the ports "
                       "with 'redis_port' and 'sentinel_port'");
}

}  // namespace

Status check_server_host(const std::string& host) {
  const auto parsed = dataplane::parse_endpoint(host + ":1");
  const bool is_plain = parsed.ok() && host.find(':') == std::string::npos;
  if (is_plain && parsed->address != 0 && parsed->address >> 28U < 0xe) return {};
  return Error{"'" + host +
               "' is not the host of a server; write the name or the IPv4 address at which the "
               "other servers reach it, without a port, such as db1.example.com or 10.0.0.1"};
}

void refuse_short_keys(TomlReader& reader) {
  const auto refuse = [&reader](const char* key) {
    if (reader.find(key) == nullptr) return;
    reader.note(key, "'" + std::string(key) +
                         "' has no meaning beside 'nodes', because those have tables of their "
                         "own; remove one of the two keys");
  };
  for (const char* key :
       {"host", "client_host", "bind", "directory", "state_directory", "joins", "acceptor",
        "standby", "standby_partition", kNodePorts.key, kRedisPort.key, kSentinelPort.key}) {
    refuse(key);
  }
  for (const auto& passed : kPassedKeys) refuse(passed.first);
}

void ShortServers::read(TomlReader& root) {
  const std::size_t mistakes_before = mistakes_.count();
  defaults_.table = root.table("server_defaults");
  TomlReader reader(mistakes_, defaults_.table, "[server_defaults]");
  read_common_keys(reader, defaults_);
  if (mistakes_.count() != mistakes_before) defaults_ = {.table = defaults_.table};
  reader.finish();
  for (const toml::table* table : root.tables("servers")) {
    table->contains("nodes") ? servers_.push_back(table) : read_server(table);
  }
  if (defaults_.table != nullptr && expanded_.empty() && is_complete_) {
    mistakes_.note(defaults_.table,
                   "[server_defaults] applies only to [[servers]] with a 'host', and there is "
                   "none; add some, or move its keys to the tables of the nodes");
  }
}

void ShortServers::set_hosts(std::vector<ServerConfig>& servers) const {
  for (ServerConfig& server : servers) {
    const auto found = std::ranges::find(expanded_, server.name, &Settings::name);
    if (found == expanded_.end()) continue;
    server.host = found->host;
    server.directory = resolve_secret_path(mistakes_.path(), found->directory);
    const auto listens = dataplane::parse_endpoint(host_and_port(bound_host(*found), 1));
    if (listens) server.client_address = listens->address;
  }
}

void ShortServers::read_common_keys(TomlReader& reader, Settings& out) const {
  read_listening_host(reader, "bind", out.bind);
  reader.number(kNodePorts.key, 1, UINT16_MAX + 1 - kNodePorts.count, out.port);
  reader.number(kRedisPort.key, 1, UINT16_MAX, out.redis_port);
  reader.number(kSentinelPort.key, 0, UINT16_MAX, out.sentinel_port);
  for (const char* key : {kRedisPort.key, kSentinelPort.key}) {
    if (out.redis_port != out.sentinel_port || !reader.has(key)) continue;
    reader.note(key, "'redis_port' and 'sentinel_port' are the same; change one of them");
  }
  for (const auto& [key, directory] : {std::pair{"directory", &out.directory},
                                       std::pair{"state_directory", &out.state_directory}}) {
    if (!reader.text(key, *directory) || !directory->empty()) continue;
    reader.note(key, "'" + std::string(key) + "' is empty; name one, or remove the key");
  }
  // The values of the remaining keys are checked when the nodes' tables are read.
  for (const auto& passed : kPassedKeys) reader.find(passed.first);
  for (const char* key : kPortKeys) reader.find(key);
}

void ShortServers::read_server(const toml::table* table) {
  const std::size_t mistakes_before = mistakes_.count();
  TomlReader reader(mistakes_, table, "[[servers]]");
  Settings server = defaults_;
  server.table = table;
  reader.require("name", "\"server1\" (a different one for each server)");
  if (reader.text("name", server.name) &&
      (!is_plain_name(server.name) || server.name.size() > kShortNameBytesMax)) {
    reader.note("name", "'" + server.name + "' is not a server name: use up to " +
                            std::to_string(kShortNameBytesMax) + " letters, digits, '-' and '_'");
  }
  reader.require("host", "\"db1.example.com\" (or list its 'nodes')");
  if (reader.text("host", server.host)) {
    if (const Status valid = check_server_host(server.host); !valid) {
      reader.note("host", valid.error().message);
    }
  }
  read_listening_host(reader, "client_host", server.client_host);
  reader.boolean("acceptor", server.has_acceptor);
  reader.boolean("standby", server.is_standby);
  for (const char* key : {"joins", "nodes", "standby_partition"}) reader.find(key);
  read_common_keys(reader, server);
  check_distinct(reader, server);
  const bool is_valid = mistakes_.count() == mistakes_before;
  reader.finish();
  is_complete_ = is_complete_ && is_valid;
  if (is_valid) expand(server);
}

void ShortServers::check_distinct(TomlReader& reader, const Settings& server) const {
  for (const Settings& other : expanded_) {
    if (other.name == server.name) {
      reader.note("name", "the name '" + server.name + "' is used twice; give each server its own");
    } else if (server_number(other.name) == server_number(server.name)) {
      reader.note("name", "the names '" + other.name + "' and '" + server.name +
                              "' lead to the same node ids; rename the server that is new");
    }
    if (is_same_word(other.host, server.host) && other.port == server.port) {
      reader.note("host", "'" + server.host + "' is also the host of '" + other.name +
                              "'; give each server its own machine, or its own 'port', "
                              "'redis_port' and 'sentinel_port'");
    }
  }
}

template <typename Value>
void ShortServers::put(toml::table& to, const char* key, const Value& value,
                       const toml::node* origin) {
  CHECK(origin != nullptr);
  if (to.contains(key)) return;
  to.insert(key, value);
  mistakes_.set_origin(*to.get(key), *origin);
}

void ShortServers::expand(const Settings& server) {
  const toml::node* const name = find(server, "name");
  toml::array names;
  for (const NodeKind kind : {NodeKind::kAcceptor, NodeKind::kReplica, NodeKind::kProxy}) {
    if (kind == NodeKind::kAcceptor && !server.has_acceptor) continue;
    if (kind != NodeKind::kReplica && server.is_standby) continue;
    const auto index = static_cast<std::uint32_t>(kind);
    const std::string node = name_of_node(server.name, kind);
    names.push_back(node);
    toml::table& table = new_table(server);
    nodes_[index].push_back(&table);
    put(table, "name", node, name);
    put(table, "id", std::int64_t{3} * server_number(server.name) - 2 + index, name);
    put(table, "address", host_and_port(server.host, server.port + index), find(server, "host"));
    for (const auto& [key, owner] : kPassedKeys) {
      if (owner == kind) pass_on(server, key, table);
    }
    if (kind == NodeKind::kProxy) {
      add_client_ports(server, table);
      continue;
    }
    pass_on(server, "joins", table);
    for (const char* key : {"standby", "standby_partition"}) {
      if (kind == NodeKind::kReplica) pass_on(server, key, table);
    }
    const bool is_apart = kind == NodeKind::kReplica && !server.state_directory.empty();
    const toml::node* const directory = find(server, is_apart ? "state_directory" : "directory");
    if (directory == nullptr && cluster_.durability != Durability::kDisk) continue;
    const std::string& parent = is_apart ? server.state_directory : server.directory;
    put(table, "directory", resolve_secret_path(mistakes_.path(), parent + "/" + node),
        directory != nullptr ? directory : name);
  }
  toml::table& table = new_table(server);
  put(table, "name", server.name, name);
  put(table, "nodes", names, name);
  for (const char* key : kPortKeys) pass_on(server, key, table);
  servers_.push_back(&table);
  expanded_.push_back(server);
}

/// Clients come through the kernel, which does not have the address of a DPDK port.
std::string ShortServers::reached_host(const Settings& server) const {
  const bool uses_host = server.client_host.empty() && cluster_.transport != TransportKind::kDpdk;
  return uses_host ? server.host : server.client_host;
}

std::string ShortServers::bound_host(const Settings& server) const {
  const std::string bind = server.bind.empty() ? reached_host(server) : server.bind;
  return bind.empty() ? "0.0.0.0" : bind;
}

void ShortServers::add_client_ports(const Settings& server, toml::table& proxy) {
  const std::string reached_at = reached_host(server);
  const std::string bind = bound_host(server);
  const toml::node* const origin =
      find(server, server.client_host.empty() ? "host" : "client_host");
  put(proxy, "listen", host_and_port(bind, server.redis_port), origin);
  const bool has_sentinel = !reached_at.empty() || proxy.contains("announce_host") ||
                            find(server, kSentinelPort.key) != nullptr;
  if (server.sentinel_port == 0 || !has_sentinel) return;
  put(proxy, "sentinel_listen", host_and_port(bind, server.sentinel_port), origin);
  if (bind != reached_at && !reached_at.empty()) put(proxy, "announce_host", reached_at, origin);
}

toml::table& ShortServers::new_table(const Settings& server) {
  mistakes_.set_origin(made_.emplace_back(), *server.table);
  return made_.back();
}

const toml::node* ShortServers::find(const Settings& server, const char* key) const {
  const toml::node* const own = server.table->get(key);
  return own != nullptr || defaults_.table == nullptr ? own : defaults_.table->get(key);
}

void ShortServers::pass_on(const Settings& server, const char* key, toml::table& to) {
  const toml::node* const value = find(server, key);
  if (value == nullptr) return;
  const std::string text = value->value_or(std::string());
  if (std::string_view(key).ends_with("_file") && !text.empty()) {
    return put(to, key, resolve_secret_path(mistakes_.path(), text), value);
  }
  put(to, key, *value, value);
}

}  // namespace annulus::tools
