// The commands that the proxy answers without the cluster. It executes those about the connection,
// and passes the administrative ones on.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "proxy/connections/logins.h"
#include "proxy/features/administration/info.h"
#include "proxy/protocol/commands/command_errors.h"

namespace annulus::proxy {

class LocalCommands {
 public:
  explicit LocalCommands(ThreadState& state) : state_(state) {}

  /// Answers a command whose name and arity were checked, unless the Dispatcher does that itself.
  void execute(const CommandInfo& command, redis::Arguments arguments, Connection& connection,
               Nanos now, RespWriter& writer, const StoreFacts& store = {});

 private:
  bool has_password(const Connection& connection) const;
  std::string_view authenticate(Connection& connection, const Credentials& credentials, Nanos now);
  void ping(redis::Arguments arguments, const Connection& connection, RespWriter& writer) const;
  void auth(redis::Arguments arguments, Connection& connection, Nanos now, RespWriter& writer);
  void wait(redis::Arguments arguments, RespWriter& writer) const;
  void hello(redis::Arguments arguments, Connection& connection, Nanos now, RespWriter& writer);

  ThreadState& state_;
};

/// Answers COMMAND and its subcommands from the command table.
void command_introspection(const CommandInfo& command, redis::Arguments arguments,
                           RespWriter& writer);
/// Answers the HELP of a command with subcommands.
void command_help(std::string_view container, RespWriter& writer);
/// Answers the PING of a RESP2 client that has subscriptions.
void ping_as_subscriber(redis::Arguments arguments, RespWriter& writer);

}  // namespace annulus::proxy
