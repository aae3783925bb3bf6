// The commands that the proxy answers itself: connection, introspection, statistics.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/counters.h"
#include "proxy/administration/server_commands.h"
#include "proxy/connection/connection.h"
#include "proxy/resp/resp_writer.h"
#include "statemachine/kv/kv_codec.h"
#include "statemachine/services/kv/redis/lua/script_usage.h"

namespace annulus::proxy {

/// The Redis release whose replies and error texts these are.
constexpr std::string_view kRedisVersion = "7.0.15";
constexpr std::string_view kVersion = "0.2.0";

/// What the commands report about the proxy.
struct ProxyFacts {
  std::string address;
  std::uint16_t port = 0;
  std::uint32_t clients_max = 0;
  std::string mode;                   // "replicated" or "client-server"
  std::uint64_t reply_bytes_max = 0;  // of all clients together
  std::string password;               // empty: none
  std::uint32_t partitions = 1;
};

/// What the cluster has said about the key-value store for one command, if it has answered.
struct StoreFacts {
  std::optional<std::uint64_t> keys;  // below redis::kRedisLevel, in place of `databases`
  std::optional<statemachine::kv::KvDatabaseCounts> databases;
  std::optional<statemachine::kv::KvStatus> status;
  std::optional<redis::lua::ScriptUsage> scripts;
};

class LocalCommands {
 public:
  /// All are the proxy's and outlive this.
  LocalCommands(std::span<const Connection> connections,
                const dataplane::Counters<ProxyCounter>& counters);

  /// Known once the proxy listens.
  void set_facts(ProxyFacts facts) { facts_ = std::move(facts); }
  void set_started(Nanos now) { started_ = now; }
  /// How many keys expire some time, as was heard last.
  void set_expiring(std::uint64_t keys) { expiring_ = keys; }
  /// How many acceptors the cluster has; 0 if that is not known.
  void set_acceptors(std::uint32_t acceptors) { acceptors_ = acceptors; }

  /// Answers one command whose name and arity were checked. kQuit, kClientReply, kClientKill and
  /// a CONFIG SET for the cluster are the proxy's own. `store` has what reports_keys(),
  /// reports_scripts() and reports_memory() ask for.
  void execute(const CommandInfo& command, std::span<const std::string_view> arguments,
               Connection& connection, Nanos now, RespWriter& writer, const StoreFacts& store = {});

  Settings::Change plan_config_set(std::span<const std::string_view> arguments) const {
    return server_.settings().plan(arguments, fixed_parameters({}));
  }
  ServerCommands& server() { return server_; }

  /// Whether the command's reply has the number of keys, or the store's memory.
  static bool reports_keys(const CommandInfo& command, std::span<const std::string_view> arguments);
  static bool reports_scripts(const CommandInfo& command,
                              std::span<const std::string_view> arguments);
  static bool reports_memory(const CommandInfo& command,
                             std::span<const std::string_view> arguments);

 private:
  using Strings = std::span<const std::string_view>;

  /// Whether a client may log in like that.
  bool knows(std::string_view user, std::string_view password) const;
  void auth(Strings arguments, Connection& connection, RespWriter& writer) const;
  void wait(Strings arguments, RespWriter& writer) const;
  void hello(Strings arguments, Connection& connection, RespWriter& writer) const;
  void client(const CommandInfo& command, Strings arguments, Connection& connection, Nanos now,
              RespWriter& writer) const;
  void client_list(Strings arguments, Nanos now, RespWriter& writer) const;
  std::vector<Settings::Parameter> fixed_parameters(const StoreFacts& store) const;
  void config_get(Strings arguments, const StoreFacts& store, RespWriter& writer) const;
  void info(Strings arguments, Nanos now, const StoreFacts& store, RespWriter& writer) const;
  std::string client_line(const Connection& connection, Nanos now) const;

  std::span<const Connection> connections_;
  const dataplane::Counters<ProxyCounter>& counters_;
  ProxyFacts facts_;
  ServerCommands server_{counters_};
  Nanos started_ = 0;
  std::uint64_t expiring_ = 0;
  std::uint32_t acceptors_ = 0;
};

/// Whether one of the patterns of a CONFIG GET matches `parameter`.
bool asks_for(std::span<const std::string_view> arguments, const char* parameter);

/// COMMAND and its subcommands, from the command table.
void command_introspection(const CommandInfo& command, std::span<const std::string_view> arguments,
                           RespWriter& writer);
/// HELP of a command with subcommands.
void command_help(std::string_view container, RespWriter& writer);

}  // namespace annulus::proxy
