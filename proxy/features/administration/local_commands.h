// The commands that the proxy answers without the cluster. It executes those about the connection,
// and passes the administrative ones on.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "proxy/connections/logins.h"
#include "proxy/features/administration/info.h"
#include "proxy/features/debugging/client_pause.h"
#include "proxy/protocol/commands/command_errors.h"

namespace annulus::proxy {

class LocalCommands {
 public:
  LocalCommands(ThreadState& state, ConnectionTable& connections,
                const PerThread<Tracking>& tracking, const PerThread<ClientPause>& client_pauses)
      : state_(state),
        connections_(connections),
        tracking_(tracking),
        client_pauses_(client_pauses) {}

  /// Answers a command whose name and arity were checked, unless the Dispatcher does that itself.
  void execute(const CommandInfo& command, redis::Arguments arguments, Connection& connection,
               Nanos now, RespWriter& writer, const StoreFacts& store = {});

 private:
  bool has_password(const Connection& connection) const;
  std::string authenticate(Connection& connection, const Credentials& credentials, Nanos now);
  void ping(redis::Arguments arguments, Connection& connection, RespWriter& writer) const;
  void auth(redis::Arguments arguments, Connection& connection, Nanos now, RespWriter& writer);
  void wait(redis::Arguments arguments, RespWriter& writer) const;
  void hello(redis::Arguments arguments, Connection& connection, Nanos now, RespWriter& writer);

  ThreadState& state_;
  ConnectionTable& connections_;
  const PerThread<Tracking>& tracking_;
  const PerThread<ClientPause>& client_pauses_;
};

/// Answers the PING of a RESP2 client that has subscriptions.
void ping_as_subscriber(redis::Arguments arguments, RespWriter& writer);

}  // namespace annulus::proxy
