// Sends commands to a proxy and reads its replies, for `annulus import` and `annulus export`.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "tools/cli/migrate/server_connection.h"

namespace annulus::tools {

struct RedisPortOptions {
  ServerOptions server;
  std::string password_file;
};

/// The strings and numbers of a reply in their order, without its nesting. A null adds nothing.
struct FlatReply {
  std::string error;  // empty unless the reply is one
  std::vector<std::string> values;

  /// Returns 0 unless that value is there and is a number.
  std::uint64_t number(std::size_t index) const;
};

class RedisPort {
 public:
  using Words = std::vector<std::string_view>;

  /// Fails unless an Annulus cluster that has the commands for migration answers there.
  static Result<RedisPort> connect(const RedisPortOptions& options);

  const std::string& address() const { return address_; }
  /// False once the connection or the cluster has failed, or a command may still be executed after
  /// its reply.
  bool is_settled() const { return is_settled_; }
  /// Afterwards the object may only be assigned to or destroyed.
  void disconnect() { connection_.reset(); }

  /// Commands are collected until flush().
  void queue(const Words& words);
  Status flush();
  /// Fails only if the connection does.
  Result<FlatReply> receive();
  /// Sends one command and returns its reply, which may be an error.
  Result<FlatReply> ask(const Words& words);
  /// Sends one command. An error as its reply is a failure, too.
  Result<FlatReply> call(const Words& words);

  Status select(std::uint64_t database);
  /// The code of each function library.
  Result<std::vector<std::string>> libraries();
  /// The number of keys in each database.
  Result<std::vector<std::uint64_t>> key_counts();
  /// A field of a section of INFO, or 0 if it is missing.
  Result<std::uint64_t> info_number(std::string_view section, std::string_view field);

 private:
  RedisPort(std::unique_ptr<ServerConnection> connection, std::string address)
      : connection_(std::move(connection)), address_(std::move(address)) {}

  Status log_in(const std::string& password, const TlsClientOptions& tls);
  Status read_reply(FlatReply& reply);
  /// Takes the next `bytes` bytes, or a line if that is npos, and the line end behind them.
  Result<std::string> take(std::size_t bytes);

  std::unique_ptr<ServerConnection> connection_;
  std::string address_;
  std::string queued_;
  std::string input_;
  std::size_t input_used_ = 0;
  bool is_settled_ = true;
};

/// "1 key", "2 keys"
std::string keys_text(std::uint64_t count);
/// "1 function library", "2 function libraries"
std::string libraries_text(std::uint64_t count);

}  // namespace annulus::tools
