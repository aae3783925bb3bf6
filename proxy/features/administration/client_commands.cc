#include "proxy/features/administration/client_commands.h"

#include <algorithm>
#include <map>
#include <optional>
#include <vector>

#include "proxy/connections/client_line.h"
#include "proxy/connections/thread_pause.h"

namespace annulus::proxy {
namespace {

constexpr std::size_t kNameBytesMax = 1'024;

bool is_client_type(std::string_view type) {
  return std::ranges::any_of(
      std::array{"normal", "pubsub", "master", "replica", "slave"},
      [type](const char* known) { return equals_ignoring_case(type, known); });
}

bool has_type(const Connection& connection, std::string_view type) {
  return equals_ignoring_case(type, connection.subscribes() ? "pubsub" : "normal");
}

/// CLIENT LIST [TYPE type | ID id ...]
void list_clients(ConnectionTable& connections, redis::Arguments arguments, Nanos now,
                  RespWriter& writer) {
  const bool all = arguments.size() == 2;
  const bool of_type = arguments.size() == 4 && equals_ignoring_case(arguments[2], "TYPE");
  const bool by_id = arguments.size() > 3 && equals_ignoring_case(arguments[2], "ID");
  if (!all && !of_type && !by_id) return writer.error(redis::kSyntaxError);
  if (of_type && !is_client_type(arguments[3]))
    return writer.error("ERR Unknown client type " + in_quotes(arguments[3]));
  std::vector<std::int64_t> ids(by_id ? arguments.size() - 3 : 0);
  for (std::size_t i = 0; i < ids.size(); ++i) {
    if (!parse_integer(arguments[i + 3], ids[i])) return writer.error("ERR Invalid client ID");
  }
  const ThreadPause pause(connections, now);
  std::map<std::uint64_t, const Connection*> unlisted;
  for (ConnectionTable* table : pause.tables()) {
    for (const Connection& connection : table->all()) {
      if (!connection.is_listed() || (of_type && !has_type(connection, arguments[3]))) continue;
      unlisted.emplace(connection.id, &connection);
    }
  }
  std::string text;
  for (auto each = unlisted.begin(); !by_id && each != unlisted.end(); ++each) {
    text += client_line(connections.state().shared, *each->second, now);
  }
  // Each is listed once, so that repeated ids cannot make the text grow without a bound.
  for (const std::int64_t id : ids) {
    if (const auto found = unlisted.extract(static_cast<std::uint64_t>(id))) {
      text += client_line(connections.state().shared, *found.mapped(), now);
    }
  }
  writer.verbatim(text);
}

/// Says which connections a CLIENT KILL names.
struct KillFilter {
  /// Returns the error for the client, or nothing.
  std::string add(std::string_view name, std::string_view value, const SharedState& shared) {
    if (equals_ignoring_case(name, "ID")) {
      if (!parse_integer(value, id) || id < 1) return "ERR client-id should be greater than 0";
    } else if (equals_ignoring_case(name, "TYPE")) {
      if (!is_client_type(value)) return "ERR Unknown client type " + in_quotes(value);
      type = value;
    } else if (equals_ignoring_case(name, "ADDR")) {
      peer = value;
    } else if (equals_ignoring_case(name, "LADDR")) {
      other_listener = value != shared.listen_address();
    } else if (equals_ignoring_case(name, "USER")) {
      if (!shared.cluster_settings->find_user(value)) return "ERR No such user " + in_quotes(value);
      user = value;
    } else if (equals_ignoring_case(name, "MAXAGE")) {
      if (!parse_integer(value, age_seconds_min))
        return "ERR maxage is not an integer or out of range";
      if (age_seconds_min < 1) return "ERR maxage should be greater than 0";
    } else if (equals_ignoring_case(name, "SKIPME")) {
      skips_caller = equals_ignoring_case(value, "yes");
      if (!skips_caller && !equals_ignoring_case(value, "no")) return "ERR syntax error";
    } else {
      return "ERR syntax error";
    }
    return {};
  }
  bool matches(const Connection& connection, const Connection& caller, Nanos now) const {
    if (!connection.open() || connection.aborted || connection.is_sentinel || other_listener) {
      return false;
    }
    if (skips_caller && &connection == &caller) return false;
    if (id != 0 && connection.id != static_cast<std::uint64_t>(id)) return false;
    if (!type.empty() && !has_type(connection, type)) return false;
    if (age_seconds_min != 0 && (now - connection.opened_at) / kSecond < age_seconds_min)
      return false;
    if (user && *user != connection.user_name()) return false;
    return !peer || *peer == connection.peer.text();
  }

  bool skips_caller = true;
  bool other_listener = false;
  std::int64_t id = 0;  // 0 matches any
  std::int64_t age_seconds_min = 0;
  std::optional<std::string_view> peer;
  std::optional<std::string_view> user;
  std::string_view type;  // empty matches any
};

std::int64_t kill_matching(ConnectionTable& connections, const KillFilter& filter,
                           const Connection& caller, Nanos now) {
  std::int64_t killed = 0;
  for (Connection& connection : connections.all()) {
    if (!filter.matches(connection, caller, now)) continue;
    ++killed;
    // A blocking command's attempt in flight may take an element, which its client must get.
    const bool may_take_element =
        connection.waiter != 0 && !connection.closing && !connection.write_blocked;
    if (&connection == &caller || may_take_element) {
      connections.close_after_replies(connection, ProxyCounter::kCloseKilled);
    } else {
      connections.abort(connection, ProxyCounter::kCloseKilled);
    }
  }
  return killed;
}

}  // namespace

/// CLIENT LIST shows a name without quotes, so it must not look like that command's syntax.
bool is_valid_client_name(std::string_view name) {
  return name.size() <= kNameBytesMax &&
         std::ranges::all_of(name, [](char c) { return c >= '!' && c <= '~'; });
}

void execute_client_command(ConnectionTable& connections, const CommandInfo& command,
                            redis::Arguments arguments, Connection& caller, Nanos now,
                            RespWriter& writer) {
  switch (command.id) {
    case CommandId::kClientId:
      return writer.integer(static_cast<std::int64_t>(caller.id));
    case CommandId::kClientGetName:
      return caller.name.empty() ? writer.null() : writer.bulk(caller.name);
    case CommandId::kClientSetName:
      if (!is_valid_client_name(arguments[2])) return writer.error(kBadClientName);
      caller.name = arguments[2];
      return writer.ok();
    case CommandId::kClientSetInfo:
      if (!equals_ignoring_case(arguments[2], "LIB-NAME") &&
          !equals_ignoring_case(arguments[2], "LIB-VER")) {
        return writer.error("ERR Unrecognized option " + in_quotes(arguments[2]));
      }
      if (!is_valid_client_name(arguments[3])) {
        return writer.error("ERR " + std::string(arguments[2]) +
                            " cannot contain spaces, newlines or special characters.");
      }
      (equals_ignoring_case(arguments[2], "LIB-NAME") ? caller.lib_name : caller.lib_version) =
          arguments[3];
      return writer.ok();
    case CommandId::kClientList:
      return list_clients(connections, arguments, now, writer);
    case CommandId::kClientInfo:
      return writer.verbatim(client_line(connections.state().shared, caller, now));
    default:  // NO-EVICT and NO-TOUCH
      if (!equals_ignoring_case(arguments[2], "ON") && !equals_ignoring_case(arguments[2], "OFF")) {
        return writer.error(redis::kSyntaxError);
      }
      (command.id == CommandId::kClientNoEvict ? caller.keep_unread : caller.no_touch) =
          equals_ignoring_case(arguments[2], "ON");
      return writer.ok();
  }
}

void kill_clients(ConnectionTable& connections, redis::Arguments arguments,
                  const Connection& caller, Nanos now, RespWriter& writer) {
  // The old form has only an address, and answers OK or an error instead of a count.
  const bool is_old_form = arguments.size() == 3;
  KillFilter filter;
  if (is_old_form) filter = {.skips_caller = false, .peer = arguments[2]};
  for (std::size_t i = 2; !is_old_form && i < arguments.size(); i += 2) {
    if (i + 1 == arguments.size()) return writer.error(redis::kSyntaxError);
    const std::string error =
        filter.add(arguments[i], arguments[i + 1], connections.state().shared);
    if (!error.empty()) return writer.error(error);
  }
  const ThreadPause pause(connections, now);
  std::int64_t killed = 0;
  for (ConnectionTable* table : pause.tables()) {
    killed += kill_matching(*table, filter, caller, now);
  }
  if (!is_old_form) return writer.integer(killed);
  killed > 0 ? writer.ok() : writer.error("ERR No such client");
}

void unblock_client(ConnectionTable& connections, const PerThread<BlockedCommands>& blocked,
                    redis::Arguments arguments, Nanos now, RespWriter& writer) {
  if (arguments.size() > 4) {
    return writer.error("ERR unknown subcommand or wrong number of arguments for " +
                        in_quotes(arguments[1]) + ". Try CLIENT HELP.");
  }
  const bool with_error = arguments.size() == 4 && equals_ignoring_case(arguments[3], "ERROR");
  if (arguments.size() == 4 && !with_error && !equals_ignoring_case(arguments[3], "TIMEOUT")) {
    return writer.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  std::int64_t id = 0;
  if (!parse_integer(arguments[2], id)) return writer.error(redis::kNotInteger);
  const ThreadPause pause(connections, now);
  for (BlockedCommands* each : blocked) {
    if (each->unblock(static_cast<std::uint64_t>(id), with_error)) return writer.integer(1);
  }
  writer.integer(0);
}

}  // namespace annulus::proxy
