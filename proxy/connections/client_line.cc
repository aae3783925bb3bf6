#include "proxy/connections/client_line.h"

#include "proxy/connections/tracker.h"

namespace annulus::proxy {
namespace {

std::string tracking_flags(const Connection& connection) {
  if (connection.tracker == nullptr) return {};
  return std::string(connection.tracker->is_redirect_broken ? "tR" : "t") +
         (connection.tracker->options.broadcasts ? "B" : "");
}

}  // namespace

std::string client_line(const SharedState& shared, const Connection& connection, Nanos now) {
  std::string line = "id=" + std::to_string(connection.id);
  const auto field = [&line](const char* name, const std::string& value) {
    line.append(" ").append(name).append("=").append(value);
  };
  const auto seconds = [now](Nanos since) { return std::to_string((now - since) / kSecond); };
  field("addr", connection.peer.text());
  field("laddr", shared.listen_address());
  field("fd", std::to_string(connection.descriptor));
  field("name", connection.name);
  field("age", seconds(connection.opened_at));
  field("idle", seconds(connection.active_at));
  const std::string flags = std::string(connection.is_monitor ? "O" : "") +
                            (connection.subscribes() ? "P" : "") +
                            (connection.transaction.open() ? "x" : "") +
                            (connection.blocked || connection.is_held ? "b" : "") +
                            tracking_flags(connection) + (connection.stale_reads ? "r" : "") +
                            (connection.keep_unread ? "e" : "") + (connection.no_touch ? "T" : "");
  field("flags", flags.empty() ? "N" : flags);
  field("db", std::to_string(connection.database));
  field("sub", std::to_string(connection.subscriptions[0]));
  field("psub", std::to_string(connection.subscriptions[1]));
  field("ssub", std::to_string(connection.subscriptions[2]));
  field("multi", connection.transaction.open() ? std::to_string(connection.transaction.count())
                                               : std::string("-1"));
  field("qbuf", std::to_string(connection.input.stored().size()));
  field("oll", std::to_string(connection.pending));
  field("omem", std::to_string(connection.out.bytes()));
  field("cmd",
        connection.last_command == nullptr ? "NULL" : std::string(connection.last_command->name));
  field("user", std::string(connection.user_name()));
  field("redir", std::to_string(redirect_of(connection)));
  field("resp", connection.resp3 ? "3" : "2");
  field("lib-name", connection.lib_name);
  field("lib-ver", connection.lib_version);
  return line + '\n';
}

}  // namespace annulus::proxy
