// A [[servers]] table with a `host` stands for a replica, a proxy and usually an acceptor. This
// class writes out their tables, which config_load.cc then reads and checks like those of the file.
// Names and ids depend on the server's name alone, and stored data depends on them, so their rules
// must not change.
#pragma once

#include <array>
#include <deque>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/config/toml_reader.h"

namespace annulus::tools {

/// A key that gives a server `count` ports in a row.
struct ServerPortKey {
  const char* key;
  std::uint32_t default_port;
  std::uint32_t count;
};
constexpr ServerPortKey kNodePorts{"port", 4'000, 3};
constexpr ServerPortKey kRedisPort{"redis_port", 6'379, 1};
constexpr ServerPortKey kSentinelPort{"sentinel_port", 26'379, 1};
constexpr const char* kDefaultDataDirectory = "/var/lib/annulus";

class ShortServers {
 public:
  /// `cluster` has the settings of [cluster]. Both outlive it.
  ShortServers(Mistakes& mistakes, const ClusterConfig& cluster)
      : mistakes_(mistakes), cluster_(cluster) {}

  /// Reads [server_defaults] and [[servers]].
  void read(TomlReader& root);
  /// It is false if a server was left out because of a mistake.
  bool is_complete() const { return is_complete_; }

  const std::vector<const toml::table*>& node_tables(NodeKind kind) const {
    return nodes_[static_cast<std::size_t>(kind)];
  }
  /// Returns all servers in the order of the file, each with a list of nodes.
  const std::vector<const toml::table*>& server_tables() const { return servers_; }
  /// Sets the hosts of the servers that were read from server_tables().
  void set_hosts(std::vector<ServerConfig>& servers) const;

 private:
  struct Settings {
    const toml::table* table = nullptr;
    std::string name{};
    std::string host{};
    std::string client_host{};
    std::string bind{};
    bool has_acceptor = true;
    bool is_standby = false;  // It has only a replica.
    std::string directory = kDefaultDataDirectory;
    std::string state_directory{};
    std::uint32_t port = kNodePorts.default_port;
    std::uint32_t redis_port = kRedisPort.default_port;
    std::uint32_t sentinel_port = kSentinelPort.default_port;
  };

  void read_common_keys(TomlReader& reader, Settings& out) const;
  void read_server(const toml::table* table);
  void check_distinct(TomlReader& reader, const Settings& server) const;
  void expand(const Settings& server);
  std::string reached_host(const Settings& server) const;
  std::string bound_host(const Settings& server) const;
  void add_client_ports(const Settings& server, toml::table& proxy);
  toml::table& new_table(const Settings& server);
  const toml::node* find(const Settings& server, const char* key) const;
  void pass_on(const Settings& server, const char* key, toml::table& to);
  template <typename Value>
  void put(toml::table& to, const char* key, const Value& value, const toml::node* origin);

  Mistakes& mistakes_;
  const ClusterConfig& cluster_;
  Settings defaults_;
  std::vector<Settings> expanded_;
  std::deque<toml::table> made_;
  std::array<std::vector<const toml::table*>, 3> nodes_;  // by NodeKind
  std::vector<const toml::table*> servers_;
  bool is_complete_ = true;
};

/// Reports each key of a short table that a table with `nodes` has.
void refuse_short_keys(TomlReader& reader);

/// Fails unless `host` is a host name or an address of one machine, without a port.
Status check_server_host(const std::string& host);

}  // namespace annulus::tools
