// The connection of `annulus import` and `annulus export` to a proxy, and their options for it.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

#include "tools/redis_link.h"

namespace annulus::tools {

struct RedisPortOptions {
  std::string host = "127.0.0.1";
  std::uint16_t port = 6379;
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
  using Words = std::initializer_list<std::string_view>;

  /// Fails unless an Annulus cluster that has the commands for migration answers there.
  static Result<RedisPort> connect(const RedisPortOptions& options);

  const std::string& address() const { return address_; }

  /// Commands are collected until flush().
  void queue(Words words);
  std::size_t queued_bytes() const { return queued_.size(); }
  Status flush();
  /// Fails only if the connection does.
  Result<FlatReply> receive();
  /// Sends one command. An error as its reply is a failure, too.
  Result<FlatReply> call(Words words);

  /// The number of keys in each database.
  Result<std::vector<std::uint64_t>> key_counts();
  /// A field of a section of INFO, or 0 if it is missing.
  Result<std::uint64_t> info_number(std::string_view section, std::string_view field);

 private:
  RedisPort(RedisLink link, std::string address)
      : link_(std::move(link)), address_(std::move(address)) {}

  Status expect_annulus();

  RedisLink link_;
  std::string address_;
  std::string queued_;
};

/// "1 key", "2 keys"
std::string keys_text(std::uint64_t count);
/// "1 function library", "2 function libraries"
std::string libraries_text(std::uint64_t count);

}  // namespace annulus::tools
