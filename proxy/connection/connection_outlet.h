// What the parts of the proxy that answer later, or unasked, may do to a client's connection.
#pragma once

#include <span>
#include <string_view>

#include "proxy/connection/connection.h"

namespace annulus::proxy {

/// A subscriber with more unread output is closed. While the proxy is short of memory for replies,
/// the limit is a 32nd of this.
constexpr std::uint64_t kSubscriberOutputBytesMax = std::uint64_t{32} << 20U;

/// No call frees a connection, which happens at the end of the turn.
class ConnectionOutlet {
 public:
  virtual ~ConnectionOutlet() = default;

  /// Writes RESP behind the replies that the connection has so far.
  virtual void send(Connection& connection, std::string_view resp) = 0;
  /// Writes the cluster's answer to a Redis command.
  virtual void send_answer(Connection& connection, const statemachine::Completion& completion) = 0;
  /// Whether there is so much unread output that the connection must not get a further message.
  virtual bool is_too_slow(const Connection& connection, std::size_t message_bytes) const = 0;
  /// Advances the cluster's clock for a command of the connection, so that it sees keys expire.
  virtual void tell_time(const Connection& connection, std::uint32_t place, Nanos now) = 0;
  /// Ends Connection::parked, so that its next command is read.
  virtual void resume(Connection& connection) = 0;
  /// Closes it once its output is sent, or with `at_once` without that.
  virtual void disconnect(Connection& connection, ProxyCounter reason, bool at_once) = 0;
};

}  // namespace annulus::proxy
