#include "proxy/commands/local_commands.h"

#include "proxy/administration/client_commands.h"
#include "proxy/administration/config.h"
#include "proxy/administration/server_commands.h"
#include "statemachine/services/kv/redis/databases.h"

namespace annulus::proxy {
namespace {

constexpr std::string_view kWrongPassword =
    "WRONGPASS invalid username-password pair or user is disabled.";

void select(std::string_view index, Connection& connection, RespWriter& writer) {
  const std::string_view error = redis::parse_database(index, connection.database);
  error.empty() ? writer.ok() : writer.error(error);
}

}  // namespace

redis::LevelUse LocalCommands::level_use(const CommandInfo& command, redis::Arguments arguments) {
  std::uint8_t database = 0;
  if (command.id == CommandId::kSelect) redis::parse_database(arguments[1], database);
  if (database != 0) return redis::LevelUse::kRequires;
  return reports_keys(command, arguments) ? redis::LevelUse::kDepends : redis::LevelUse::kNone;
}

void ping_as_subscriber(redis::Arguments arguments, RespWriter& writer) {
  if (arguments.size() > 2) return writer.error(arity_error("ping"));
  writer.array(2);
  writer.bulk("pong");
  writer.bulk(arguments.size() == 2 ? arguments[1] : "");
}

/// Load balancers check a server with PING. A READONLY connection is served whatever the health.
void LocalCommands::ping(redis::Arguments arguments, const Connection& connection,
                         RespWriter& writer) const {
  const bool needs_order = !connection.stale_reads && !connection.is_sentinel;
  const Health health = needs_order ? proxy_health(state_.shared) : Health::kReady;
  if (arguments.size() > 2) {
    writer.error(arity_error("ping"));
  } else if (health != Health::kReady) {
    writer.error("LOADING the proxy " + std::string(explain(health)));
  } else if (arguments.size() == 2) {
    writer.bulk(arguments[1]);
  } else {
    writer.raw("+PONG\r\n");
  }
}

const std::string& LocalCommands::password_for(const Connection& connection) const {
  const ProxyOptions& options = state_.options;
  return connection.is_sentinel && options.sentinel ? options.sentinel->password : options.password;
}

/// There is one user. Without a password, it logs in with any.
bool LocalCommands::accepts_login(const Connection& connection, std::string_view user,
                                  std::string_view password) const {
  const std::string& wanted = password_for(connection);
  if (user != "default") return false;
  if (wanted.empty()) return true;
  // The comparison takes equally long wherever the first difference is.
  std::size_t difference = password.size() ^ wanted.size();
  for (std::size_t i = 0; i < password.size(); ++i) {
    difference |= static_cast<std::size_t>(password[i] ^ wanted[i % wanted.size()]);
  }
  return difference == 0;
}

void LocalCommands::auth(redis::Arguments arguments, Connection& connection,
                         RespWriter& writer) const {
  const bool named = arguments.size() == 3;
  if (arguments.size() > 3) return writer.error(redis::kSyntaxError);
  if (!named && password_for(connection).empty()) {
    return writer.error(
        "ERR AUTH <password> called without any password configured for the default user. Are you "
        "sure your configuration is correct?");
  }
  if (!accepts_login(connection, named ? arguments[1] : "default", arguments.back())) {
    return writer.error(kWrongPassword);
  }
  connection.logged_in = true;
  writer.ok();
}

/// Every answered write is in the memory, or on the disks, of a majority of the acceptors. One of
/// them stands for Redis' master, and WAIT counts the others as its replicas.
void LocalCommands::wait(redis::Arguments arguments, RespWriter& writer) const {
  std::int64_t number = 0;
  if (!parse_integer(arguments[1], number)) {
    writer.error(redis::kNotInteger);
  } else if (!parse_integer(arguments[2], number)) {
    writer.error("ERR timeout is not an integer or out of range");
  } else if (number < 0) {
    writer.error("ERR timeout is negative");
  } else {
    writer.integer(state_.shared.is_replicated ? state_.acceptors / 2 : 0);
  }
}

void LocalCommands::execute(const CommandInfo& command, redis::Arguments arguments,
                            Connection& connection, Nanos now, RespWriter& writer,
                            const StoreFacts& store) {
  switch (command.id) {
    case CommandId::kPing:
      return ping(arguments, connection, writer);
    case CommandId::kEcho:
      return writer.bulk(arguments[1]);
    case CommandId::kHello:
      return hello(arguments, connection, writer);
    case CommandId::kAuth:
      return auth(arguments, connection, writer);
    case CommandId::kReadOnly:
    case CommandId::kReadWrite:
      connection.stale_reads = command.id == CommandId::kReadOnly;
      return writer.ok();
    case CommandId::kWait:
      return wait(arguments, writer);
    case CommandId::kUnwatch:
      return writer.ok();
    case CommandId::kSelect:
      return select(arguments[1], connection, writer);
    case CommandId::kInfo:
      return write_info(state_, arguments, store, now, writer);
    case CommandId::kHelp:
      return command_help(command.name.substr(0, command.name.find('|')), writer);
    case CommandId::kConfigGet:
      return config_get(state_.shared, arguments, store, writer);
    case CommandId::kConfigSet:
      return config_set(state_, arguments, now, writer);
    case CommandId::kServer:
      return execute_server_command(state_, command, arguments, now, writer);
    case CommandId::kCommand:
    case CommandId::kCommandCount:
    case CommandId::kCommandDocs:
    case CommandId::kCommandGetKeys:
    case CommandId::kCommandInfo:
    case CommandId::kCommandList:
      return command_introspection(command, arguments, writer);
    default:
      return execute_client_command(state_, command, arguments, connection, now, writer);
  }
}

void LocalCommands::hello(redis::Arguments arguments, Connection& connection,
                          RespWriter& writer) const {
  bool resp3 = connection.resp3;
  if (arguments.size() > 1) {
    std::int64_t version = 0;
    if (!parse_integer(arguments[1], version)) {
      return writer.error("ERR Protocol version is not an integer or out of range");
    }
    if (version < 2 || version > 3) return writer.error("NOPROTO unsupported protocol version");
    resp3 = version == 3;
  }
  std::string_view name;
  for (std::size_t i = 2; i < arguments.size(); ++i) {
    const std::size_t more = arguments.size() - 1 - i;
    if (equals_ignoring_case(arguments[i], "AUTH") && more >= 2) {
      if (!accepts_login(connection, arguments[i + 1], arguments[i + 2])) {
        return writer.error(kWrongPassword);
      }
      connection.logged_in = true;
      i += 2;
    } else if (equals_ignoring_case(arguments[i], "SETNAME") && more >= 1) {
      name = arguments[++i];
      if (!is_valid_client_name(name)) return writer.error(kBadClientName);
    } else {
      return writer.error("ERR Syntax error in HELLO option " + in_quotes(arguments[i]));
    }
  }
  if (!password_for(connection).empty() && !connection.logged_in) {
    return writer.error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO "
        "<proto> AUTH <user> <pass> option can be used to authenticate the client and select the "
        "RESP protocol version at the same time");
  }
  if (name.data() != nullptr) connection.name = name;
  connection.resp3 = resp3;
  writer.set_resp3(resp3);
  writer.map(connection.is_sentinel ? 6 : 7);
  writer.bulk("server");
  writer.bulk("redis");
  writer.bulk("version");
  writer.bulk(kRedisVersion);
  writer.bulk("proto");
  writer.integer(resp3 ? 3 : 2);
  writer.bulk("id");
  writer.integer(static_cast<std::int64_t>(connection.id));
  writer.bulk("mode");
  writer.bulk(connection.is_sentinel ? "sentinel" : "standalone");
  if (!connection.is_sentinel) {
    writer.bulk("role");
    writer.bulk(proxy_health(state_.shared) == Health::kReady ? "master" : "replica");
  }
  writer.bulk("modules");
  writer.array(0);
}

}  // namespace annulus::proxy
