// Sends commands to a proxy or a Redis server and reads the replies, for `annulus import` and
// `annulus export`. It repeats the commands that a proxy refuses while it is not ready.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tools/cli/migrate/server_connection.h"

namespace annulus::tools {

struct RedisPortOptions {
  ServerOptions server;
  std::string user;  // empty for the default user
  std::string password_file;
  /// For how long refused commands are repeated.
  std::chrono::seconds ready_wait{30};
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
  /// Connects to any server. It neither logs in nor repeats commands.
  static Result<RedisPort> open(const ServerOptions& server);

  const std::string& address() const { return address_; }
  /// False once the connection or the cluster has failed, or a command may still be executed after
  /// its reply.
  bool is_settled() const { return is_settled_; }
  /// Afterwards the object may only be assigned to or destroyed.
  std::unique_ptr<ServerConnection> disconnect() { return std::move(connection_); }

  /// Commands are collected until flush(). One that is repeated runs after those that were sent
  /// with it, so they must not depend on each other unless `ready_wait` is zero.
  void queue(const Words& words);
  /// Takes commands in their wire form. `ready_wait` must be zero.
  void queue_encoded(std::string_view commands);
  Status flush();
  /// Fails only if the connection does.
  Result<FlatReply> receive();
  /// Returns only the length of an array, whose elements must then be received one by one.
  /// `ready_wait` must be zero.
  Result<FlatReply> receive_head() { return read_reply(false); }
  /// Sends one command and returns its reply, which may be an error.
  Result<FlatReply> ask(const Words& words);
  /// Sends one command. An error as its reply is a failure, too.
  Result<FlatReply> call(const Words& words);

  Status select(std::uint64_t database);
  /// The code of each function library.
  Result<std::vector<std::string>> libraries();
  /// The number of keys in each database.
  Result<std::vector<std::uint64_t>> key_counts();
  /// A field of a section of INFO, or an empty text if it is missing.
  Result<std::string> info_text(std::string_view section, std::string_view field);
  /// A field of a section of INFO, or 0 if it is missing.
  Result<std::uint64_t> info_number(std::string_view section, std::string_view field);

 private:
  RedisPort(std::unique_ptr<ServerConnection> connection, std::string address)
      : connection_(std::move(connection)), address_(std::move(address)) {}

  /// A command whose reply the caller has not taken yet.
  struct Request {
    std::string command;
    std::optional<FlatReply> reply;
  };

  Status log_in(const std::string& password, const RedisPortOptions& options);
  Status repeat_refused();
  Result<FlatReply> read_reply(bool reads_elements = true);

  std::unique_ptr<ServerConnection> connection_;
  std::string address_;
  std::chrono::seconds ready_wait_{0};
  std::deque<Request> requests_;  // empty if `ready_wait_` is zero
  std::string queued_;
  std::string input_;
  std::size_t input_used_ = 0;
  bool is_settled_ = true;
};

/// Prints a line at once.
void say(const std::string& line);
/// "1 key", "2 keys"
std::string keys_text(std::uint64_t count);
/// "1 function library", "2 function libraries"
std::string libraries_text(std::uint64_t count);

}  // namespace annulus::tools
