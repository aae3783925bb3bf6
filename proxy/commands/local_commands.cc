#include "proxy/commands/local_commands.h"

#include <fnmatch.h>

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "proxy/administration/client_commands.h"
#include "proxy/connection/connection_outlet.h"
#include "statemachine/kv/kv_codec.h"
#include "statemachine/services/kv/redis/databases.h"

namespace annulus::proxy {
namespace {

constexpr std::string_view kSyntaxError = "ERR syntax error";
constexpr std::string_view kWrongPassword =
    "WRONGPASS invalid username-password pair or user is disabled.";
constexpr std::size_t kNameBytesMax = 1'024;

/// Shown by CLIENT LIST unquoted, so nothing that could be mistaken for its syntax.
bool valid_client_name(std::string_view name) {
  for (char c : name) {
    if (c < '!' || c > '~') return false;
  }
  return true;
}

std::string quoted_error(std::string_view before, std::string_view quoted,
                         std::string_view after = "'") {
  std::string text(before);
  text += quoted.substr(0, 128);
  text += after;
  return text;
}

void ping(std::span<const std::string_view> arguments, RespWriter& writer) {
  if (arguments.size() > 2) {
    writer.error("ERR wrong number of arguments for 'ping' command");
  } else if (arguments.size() == 2) {
    writer.bulk(arguments[1]);
  } else {
    writer.raw("+PONG\r\n");
  }
}

void select(std::string_view index, Connection& connection, RespWriter& writer) {
  const std::string_view error = redis::parse_database(index, connection.database);
  error.empty() ? writer.ok() : writer.error(error);
}

}  // namespace

LocalCommands::LocalCommands(std::span<const Connection> connections,
                             const dataplane::Counters<ProxyCounter>& counters)
    : connections_(connections), counters_(counters) {}

/// There is one user. Without a password, it logs in with any.
bool LocalCommands::knows(std::string_view user, std::string_view password) const {
  if (user != "default") return false;
  if (facts_.password.empty()) return true;
  // Takes as long wherever the first difference is.
  std::size_t difference = password.size() ^ facts_.password.size();
  for (std::size_t i = 0; i < password.size(); ++i) {
    difference |=
        static_cast<std::size_t>(password[i] ^ facts_.password[i % facts_.password.size()]);
  }
  return difference == 0;
}

void LocalCommands::auth(Strings arguments, Connection& connection, RespWriter& writer) const {
  const bool named = arguments.size() == 3;
  if (arguments.size() > 3) return writer.error(kSyntaxError);
  if (!named && facts_.password.empty()) {
    return writer.error(
        "ERR AUTH <password> called without any password configured for the default user. Are you "
        "sure your configuration is correct?");
  }
  if (!knows(named ? arguments[1] : "default", arguments.back())) {
    return writer.error(kWrongPassword);
  }
  connection.logged_in = true;
  writer.ok();
}

/// Whatever was answered before is in the memory of a majority of acceptors, or on their disks. One
/// of them is what Redis calls the master, the others are the replicas that this counts.
void LocalCommands::wait(Strings arguments, RespWriter& writer) const {
  std::int64_t number = 0;
  if (!parse_integer(arguments[1], number)) {
    writer.error("ERR value is not an integer or out of range");
  } else if (!parse_integer(arguments[2], number)) {
    writer.error("ERR timeout is not an integer or out of range");
  } else if (number < 0) {
    writer.error("ERR timeout is negative");
  } else {
    writer.integer(facts_.mode == "replicated" ? acceptors_ / 2 : 0);
  }
}

void LocalCommands::execute(const CommandInfo& command, Strings arguments, Connection& connection,
                            Nanos now, RespWriter& writer, const StoreFacts& store) {
  switch (command.id) {
    case CommandId::kPing:
      return ping(arguments, writer);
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
      return info(arguments, now, store, writer);
    case CommandId::kHelp:
      return command_help(command.name.substr(0, command.name.find('|')), writer);
    case CommandId::kConfigGet:
      return config_get(arguments, store, writer);
    case CommandId::kConfigSet:
      return server_.config_set(plan_config_set(arguments), writer);
    case CommandId::kServer:
      return server_.execute(command, arguments, writer);
    case CommandId::kCommand:
    case CommandId::kCommandCount:
    case CommandId::kCommandDocs:
    case CommandId::kCommandGetKeys:
    case CommandId::kCommandInfo:
    case CommandId::kCommandList:
      return command_introspection(command, arguments, writer);
    default:
      return client(command, arguments, connection, now, writer);
  }
}

void LocalCommands::hello(Strings arguments, Connection& connection, RespWriter& writer) const {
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
      if (!knows(arguments[i + 1], arguments[i + 2])) return writer.error(kWrongPassword);
      connection.logged_in = true;
      i += 2;
    } else if (equals_ignoring_case(arguments[i], "SETNAME") && more >= 1) {
      name = arguments[++i];
      if (!valid_client_name(name) || name.size() > kNameBytesMax) {
        return writer.error(
            "ERR Client names cannot contain spaces, newlines or special characters.");
      }
    } else {
      return writer.error(quoted_error("ERR Syntax error in HELLO option '", arguments[i]));
    }
  }
  if (!facts_.password.empty() && !connection.logged_in) {
    return writer.error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO "
        "<proto> AUTH <user> <pass> option can be used to authenticate the client and select the "
        "RESP protocol version at the same time");
  }
  if (name.data() != nullptr) connection.name = name;
  connection.resp3 = resp3;
  writer.set_resp3(resp3);
  writer.map(7);
  writer.bulk("server");
  writer.bulk("redis");
  writer.bulk("version");
  writer.bulk(kRedisVersion);
  writer.bulk("proto");
  writer.integer(resp3 ? 3 : 2);
  writer.bulk("id");
  writer.integer(static_cast<std::int64_t>(connection.id));
  writer.bulk("mode");
  writer.bulk("standalone");
  writer.bulk("role");
  writer.bulk("master");
  writer.bulk("modules");
  writer.array(0);
}

void LocalCommands::client(const CommandInfo& command, Strings arguments, Connection& connection,
                           Nanos now, RespWriter& writer) const {
  switch (command.id) {
    case CommandId::kClientId:
      return writer.integer(static_cast<std::int64_t>(connection.id));
    case CommandId::kClientGetName:
      return connection.name.empty() ? writer.null() : writer.bulk(connection.name);
    case CommandId::kClientSetName:
      if (!valid_client_name(arguments[2]) || arguments[2].size() > kNameBytesMax) {
        return writer.error(
            "ERR Client names cannot contain spaces, newlines or special characters.");
      }
      connection.name = arguments[2];
      return writer.ok();
    case CommandId::kClientSetInfo:
      if (!equals_ignoring_case(arguments[2], "LIB-NAME") &&
          !equals_ignoring_case(arguments[2], "LIB-VER")) {
        return writer.error(quoted_error("ERR Unrecognized option '", arguments[2]));
      }
      if (!valid_client_name(arguments[3]) || arguments[3].size() > kNameBytesMax) {
        return writer.error(quoted_error(
            "ERR ", arguments[2], " cannot contain spaces, newlines or special characters."));
      }
      (equals_ignoring_case(arguments[2], "LIB-NAME") ? connection.lib_name
                                                      : connection.lib_version) = arguments[3];
      return writer.ok();
    case CommandId::kClientList:
      return client_list(arguments, now, writer);
    case CommandId::kClientInfo:
      return writer.verbatim(client_line(connection, now));
    default:  // NO-EVICT, NO-TOUCH: keys are never evicted here, connections are
      if (!equals_ignoring_case(arguments[2], "ON") && !equals_ignoring_case(arguments[2], "OFF")) {
        return writer.error(kSyntaxError);
      }
      if (command.id == CommandId::kClientNoEvict) {
        connection.keep_unread = equals_ignoring_case(arguments[2], "ON");
      }
      return writer.ok();
  }
}

std::string LocalCommands::client_line(const Connection& connection, Nanos now) const {
  std::string line = "id=" + std::to_string(connection.id);
  const auto field = [&line](const char* name, const std::string& value) {
    line += ' ';
    line += name;
    line += '=';
    line += value;
  };
  const auto seconds = [now](Nanos since) { return std::to_string((now - since) / kSecond); };
  field("addr", peer_text(connection.peer));
  field("laddr", facts_.address + ":" + std::to_string(facts_.port));
  field("fd", std::to_string(connection.descriptor));
  field("name", connection.name);
  field("age", seconds(connection.opened_at));
  field("idle", seconds(connection.active_at));
  const std::string flags = std::string(connection.subscribes() ? "P" : "") +
                            (connection.transaction.open() ? "x" : "") +
                            (connection.blocked ? "b" : "") + (connection.stale_reads ? "r" : "") +
                            (connection.keep_unread ? "e" : "");
  field("flags", flags.empty() ? "N" : flags);
  field("db", std::to_string(connection.database));
  field("sub", std::to_string(connection.subscriptions[0]));
  field("psub", std::to_string(connection.subscriptions[1]));
  field("ssub", std::to_string(connection.subscriptions[2]));
  field("multi", connection.transaction.open() ? std::to_string(connection.transaction.count())
                                               : std::string("-1"));
  field("qbuf", std::to_string(connection.input_end - connection.input_begin));
  field("oll", std::to_string(connection.pending));
  field("omem", std::to_string(connection.out.bytes()));
  field("cmd",
        connection.last_command == nullptr ? "NULL" : std::string(connection.last_command->name));
  field("user", "default");
  field("resp", connection.resp3 ? "3" : "2");
  field("lib-name", connection.lib_name);
  field("lib-ver", connection.lib_version);
  line += '\n';
  return line;
}

/// CLIENT LIST [TYPE type | ID id ...]
void LocalCommands::client_list(Strings arguments, Nanos now, RespWriter& writer) const {
  const bool all = arguments.size() == 2;
  const bool of_type = arguments.size() == 4 && equals_ignoring_case(arguments[2], "TYPE");
  const bool by_id = arguments.size() > 3 && equals_ignoring_case(arguments[2], "ID");
  if (!all && !of_type && !by_id) return writer.error(kSyntaxError);
  if (of_type) {
    bool known = false;
    for (std::string_view type : {"normal", "master", "slave", "replica", "pubsub"}) {
      known = known || equals_ignoring_case(arguments[3], type);
    }
    if (!known) return writer.error(quoted_error("ERR Unknown client type '", arguments[3]));
  }
  std::vector<std::int64_t> ids(by_id ? arguments.size() - 3 : 0);
  for (std::size_t i = 0; i < ids.size(); ++i) {
    if (!parse_integer(arguments[i + 3], ids[i])) return writer.error("ERR Invalid client ID");
  }
  std::string text;
  std::map<std::uint64_t, const Connection*> unlisted;
  for (const Connection& connection : connections_) {
    if (connection.open() && by_id) unlisted.emplace(connection.id, &connection);
    if (!connection.open() || by_id) continue;
    const std::string_view type = connection.subscribes() ? "pubsub" : "normal";
    if (of_type && !equals_ignoring_case(arguments[3], type)) continue;
    text += client_line(connection, now);
  }
  // Each is listed once, so that repeated ids cannot make the text grow without a bound.
  for (const std::int64_t id : ids) {
    if (const auto found = unlisted.extract(static_cast<std::uint64_t>(id))) {
      text += client_line(*found.mapped(), now);
    }
  }
  writer.verbatim(text);
}

bool asks_for(std::span<const std::string_view> arguments, const char* parameter) {
  return std::ranges::any_of(arguments.subspan(2), [parameter](std::string_view pattern) {
    return fnmatch(std::string(pattern).c_str(), parameter, FNM_CASEFOLD) == 0;
  });
}

std::vector<Settings::Parameter> LocalCommands::fixed_parameters(const StoreFacts& store) const {
  return {
      {"appendonly", "no"},
      {"bind", facts_.address},
      // Only a subscriber is closed because of how much it has not read alone.
      {"client-output-buffer-limit",
       "normal 0 0 0 slave 0 0 0 pubsub " + std::to_string(kSubscriberOutputBytesMax) + " 0 0"},
      {"client-query-buffer-limit", std::to_string(kCommandBytesMax)},
      {"databases", std::to_string(statemachine::kv::kDatabases)},
      {"maxclients", std::to_string(facts_.clients_max)},
      {"maxmemory", store.status ? std::to_string(store.status->limit_bytes.get()) : ""},
      {"maxmemory-clients", std::to_string(facts_.reply_bytes_max)},
      {"maxmemory-policy", "noeviction"},
      {"min-replicas-to-write", "0"},
      {"notify-keyspace-events", ""},
      {"port", std::to_string(facts_.port)},
      {"proto-max-bulk-len", std::to_string(statemachine::kv::kValueBytesMax)},
      {"requirepass", facts_.password},
      {"save", ""},
      {"tcp-keepalive", "60"},
      {"timeout", "0"},
  };
}

void LocalCommands::config_get(Strings arguments, const StoreFacts& store,
                               RespWriter& writer) const {
  std::vector<Settings::Parameter> parameters = fixed_parameters(store);
  server_.settings().list(parameters);
  std::vector<const Settings::Parameter*> matches;
  for (const auto& parameter : parameters) {
    if (parameter.first == "maxmemory" && !store.status) continue;
    if (asks_for(arguments, parameter.first.data())) matches.push_back(&parameter);
  }
  writer.map(matches.size());
  for (const auto* match : matches) {
    writer.bulk(match->first);
    writer.bulk(match->second);
  }
}

}  // namespace annulus::proxy
