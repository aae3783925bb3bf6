#include "proxy/features/administration/local_commands.h"

#include "proxy/features/access/acl_commands.h"
#include "proxy/features/administration/client_commands.h"
#include "proxy/features/administration/config.h"
#include "proxy/features/administration/diagnostics.h"
#include "proxy/features/administration/server_commands.h"
#include "proxy/features/introspection/command_introspection.h"
#include "proxy/features/tracking/tracking_commands.h"
#include "services/redis/databases.h"
#include "services/redis/version.h"

namespace annulus::proxy {
namespace {

void select(std::string_view index, Connection& connection, RespWriter& writer) {
  const std::string_view error = redis::parse_database(index, connection.database);
  error.empty() ? writer.ok() : writer.error(error);
}

}  // namespace

void ping_as_subscriber(redis::Arguments arguments, RespWriter& writer) {
  if (arguments.size() > 2) return writer.error(arity_error("ping"));
  writer.array(2);
  writer.bulk("pong");
  writer.bulk(arguments.size() == 2 ? arguments[1] : "");
}

/// Load balancers check a server with PING. A READONLY connection is served whatever the health.
void LocalCommands::ping(redis::Arguments arguments, Connection& connection,
                         RespWriter& writer) const {
  const bool needs_order = !connection.stale_reads && !connection.is_sentinel;
  const Health health = needs_order ? proxy_health(state_.shared) : Health::kReady;
  if (arguments.size() > 2) {
    writer.error(arity_error("ping"));
  } else if (health != Health::kReady) {
    writer.error(connection.pipeline.refuse(std::string("the proxy ").append(explain(health)),
                                            Retry::kByLibrary));
  } else if (needs_order && connection.pipeline.is_refused()) {
    // PONG would tell the client that its next command will be taken.
    writer.error(std::string(kUnavailableCode).append(kAfterRefusal));
  } else if (arguments.size() == 2) {
    writer.bulk(arguments[1]);
  } else {
    writer.raw("+PONG\r\n");
  }
}

/// Returns whether the default user of the connection's port has a password.
bool LocalCommands::has_password(const Connection& connection) const {
  if (connection.is_sentinel && !state_.shared.sentinel_password.empty()) return true;
  return !state_.shared.cluster_settings->find_user(kDefaultUser)->needs_no_password;
}

/// Returns the error for the client, or nothing. With a password of its own, the Sentinel port
/// has one user. Otherwise it has those of the Redis port.
std::string LocalCommands::authenticate(Connection& connection, const Credentials& credentials,
                                        Nanos now) {
  if (!connection.is_sentinel || state_.shared.sentinel_password.empty()) {
    return log_in(state_, connection, credentials, now);
  }
  auto user = std::make_shared<const User>(User::with_all_rights(state_.shared.sentinel_password));
  if (credentials.user != kDefaultUser || !user->accepts(credentials.password)) {
    return std::string(kWrongPassword);
  }
  connection.set_user(std::move(user));
  return {};
}

void LocalCommands::auth(redis::Arguments arguments, Connection& connection, Nanos now,
                         RespWriter& writer) {
  const bool named = arguments.size() == 3;
  if (arguments.size() > 3) return writer.error(redis::kSyntaxError);
  const bool is_known = connection.is_sentinel || state_.shared.cluster_settings->is_known;
  if (!named && is_known && !has_password(connection)) {
    return writer.error(
        "ERR AUTH <password> called without any password configured for the default user. Are you "
        "sure your configuration is correct?");
  }
  const std::string error =
      authenticate(connection, {named ? arguments[1] : kDefaultUser, arguments.back()}, now);
  error.empty() ? writer.ok() : writer.error(error);
}

/// Executes WAIT and WAITAOF. Every answered write is in the memory, or on the disks, of a majority
/// of the acceptors. One of them stands for Redis' master, and the others count as its replicas.
void LocalCommands::wait(redis::Arguments arguments, RespWriter& writer) const {
  const bool is_about_disks = arguments.size() == 4;
  std::int64_t local = 0;
  std::int64_t number = 0;
  if ((is_about_disks && !parse_integer(arguments[1], local)) ||
      !parse_integer(arguments[arguments.size() - 2], number)) {
    return writer.error(redis::kNotInteger);
  }
  if (local < 0 || local > 1) {
    return writer.error("ERR value is out of range, value must between 0 and 1");
  }
  if (is_about_disks && number < 0)
    return writer.error("ERR value is out of range, must be positive");
  if (!parse_integer(arguments.back(), number)) {
    return writer.error("ERR timeout is not an integer or out of range");
  }
  if (number < 0) return writer.error("ERR timeout is negative");
  const std::int64_t replicas = state_.shared.is_replicated ? state_.acceptors / 2 : 0;
  if (!is_about_disks) return writer.integer(replicas);
  const bool is_durable = state_.shared.is_durable();
  if (local != 0 && !is_durable) {
    return writer.error(
        "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");
  }
  writer.array(2);
  writer.integer(is_durable ? 1 : 0);
  writer.integer(is_durable ? replicas : 0);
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
      return hello(arguments, connection, now, writer);
    case CommandId::kAuth:
      return auth(arguments, connection, now, writer);
    case CommandId::kAcl:
      return execute_acl_command(state_, command, arguments, connection, now, writer);
    case CommandId::kReadOnly:
    case CommandId::kReadWrite:
      connection.stale_reads = command.id == CommandId::kReadOnly;
      return writer.ok();
    case CommandId::kWait:
      return wait(arguments, writer);
    case CommandId::kClientTracking:
    case CommandId::kClientTrackingInfo:
    case CommandId::kClientCaching:
    case CommandId::kClientGetRedir:
      return execute_tracking_command(command, arguments, connection, writer);
    case CommandId::kUnwatch:
      return writer.ok();
    case CommandId::kSelect:
      return select(arguments[1], connection, writer);
    case CommandId::kInfo:
      return write_info(connections_, tracking_, arguments, store, now, writer);
    case CommandId::kHelp:
      return command_help(command.name.substr(0, command.name.find('|')), writer);
    case CommandId::kConfigGet:
      return config_get(state_.shared, arguments, store, writer);
    case CommandId::kConfigSet:
      return config_set(connections_, arguments, now, writer);
    case CommandId::kClientPause:
      return execute_client_pause(connections_, client_pauses_, arguments, now, writer);
    case CommandId::kServer:
      return execute_server_command(connections_, command, arguments, now, writer);
    case CommandId::kDiagnostic:
      return execute_diagnostic_command(command.name, arguments, store, writer);
    case CommandId::kCommand:
    case CommandId::kCommandCount:
    case CommandId::kCommandDocs:
    case CommandId::kCommandGetKeys:
    case CommandId::kCommandInfo:
    case CommandId::kCommandList:
      return command_introspection(command, arguments, writer);
    default:
      return execute_client_command(connections_, command, arguments, connection, now, writer);
  }
}

void LocalCommands::hello(redis::Arguments arguments, Connection& connection, Nanos now,
                          RespWriter& writer) {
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
  std::optional<Credentials> credentials;
  for (std::size_t i = 2; i < arguments.size(); ++i) {
    const std::size_t more = arguments.size() - 1 - i;
    if (equals_ignoring_case(arguments[i], "AUTH") && more >= 2) {
      credentials = Credentials{arguments[i + 1], arguments[i + 2]};
      i += 2;
    } else if (equals_ignoring_case(arguments[i], "SETNAME") && more >= 1) {
      name = arguments[++i];
      if (!is_valid_client_name(name)) return writer.error(kBadClientName);
    } else {
      return writer.error("ERR Syntax error in HELLO option " + in_quotes(arguments[i]));
    }
  }
  const std::string error = credentials ? authenticate(connection, *credentials, now) : "";
  if (!error.empty()) return writer.error(error);
  const bool needs_login =
      connection.is_sentinel ? !state_.shared.sentinel_password.empty()
                             : !state_.shared.cluster_settings->find_user(kDefaultUser)->is_open();
  if (connection.user == nullptr && needs_login) {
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
  writer.bulk(redis::kRedisVersion.text);
  writer.bulk("proto");
  writer.integer(resp3 ? 3 : 2);
  writer.bulk("id");
  writer.integer(static_cast<std::int64_t>(connection.id));
  writer.bulk("mode");
  writer.bulk(connection.is_sentinel ? "sentinel" : "standalone");
  if (!connection.is_sentinel) {
    writer.bulk("role");
    writer.bulk(reported_role(state_.shared).is_master ? "master" : "replica");
  }
  writer.bulk("modules");
  writer.array(0);
}

}  // namespace annulus::proxy
