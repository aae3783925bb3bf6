#include "proxy/administration/client_commands.h"

#include <arpa/inet.h>

namespace annulus::proxy {

std::string peer_text(const sockaddr_in& peer) {
  char address[INET_ADDRSTRLEN] = "";
  inet_ntop(AF_INET, &peer.sin_addr, address, sizeof(address));
  return std::string(address) + ":" + std::to_string(ntohs(peer.sin_port));
}

std::string ClientFilter::parse(std::span<const std::string_view> arguments,
                                std::string_view listen) {
  if (arguments.size() == 3) {
    old_form_ = true;
    skips_caller_ = false;
    peer_ = arguments[2];
    return {};
  }
  for (std::size_t i = 2; i < arguments.size(); i += 2) {
    if (i + 1 == arguments.size()) return "ERR syntax error";
    std::string error = parse_filter(arguments[i], arguments[i + 1], listen);
    if (!error.empty()) return error;
  }
  return {};
}

std::string ClientFilter::parse_filter(std::string_view name, std::string_view value,
                                       std::string_view listen) {
  const std::string shown(value.substr(0, 128));
  if (equals_ignoring_case(name, "ID")) {
    std::int64_t id = 0;
    if (!parse_integer(value, id) || id < 1) return "ERR client-id should be greater than 0";
    id_ = static_cast<std::uint64_t>(id);
  } else if (equals_ignoring_case(name, "TYPE")) {
    type_ = {};
    for (const std::string_view type : {"normal", "pubsub", "master", "replica", "slave"}) {
      if (equals_ignoring_case(value, type)) type_ = type;
    }
    if (type_.empty()) return "ERR Unknown client type '" + shown + "'";
  } else if (equals_ignoring_case(name, "ADDR")) {
    peer_ = value;
  } else if (equals_ignoring_case(name, "LADDR")) {
    other_listener_ = value != listen;
  } else if (equals_ignoring_case(name, "USER")) {
    if (value != "default") return "ERR No such user '" + shown + "'";
  } else if (equals_ignoring_case(name, "SKIPME")) {
    skips_caller_ = equals_ignoring_case(value, "yes");
    if (!skips_caller_ && !equals_ignoring_case(value, "no")) return "ERR syntax error";
  } else {
    return "ERR syntax error";
  }
  return {};
}

bool ClientFilter::matches(const Connection& connection, const Connection& caller) const {
  if (!connection.open() || connection.aborted || other_listener_) return false;
  if (skips_caller_ && &connection == &caller) return false;
  if (id_ != 0 && connection.id != id_) return false;
  if (!type_.empty() && type_ != (connection.subscribes() ? "pubsub" : "normal")) return false;
  return !peer_ || *peer_ == peer_text(connection.peer);
}

}  // namespace annulus::proxy
