// A blocking connection to a Redis port, as little as the demo's traffic, experiments, and the
// readiness check of `annulus dev` need.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/result.h"
#include "dataplane/udp/udp_socket.h"
#include "proxy/protocol/users/password.h"

namespace annulus::tools {

/// Appends a command in its wire form.
void append_command(const std::vector<std::string_view>& words, std::string& to);

class RedisLink {
 public:
  /// Logs in if there is a password.
  static Result<RedisLink> connect(
      const dataplane::Endpoint& server,
      const Result<std::string>& password = proxy::password_of_environment());

  /// Sends commands in one go and reads a reply each: simple strings, integers, bulk strings and
  /// arrays, in wire form ("+OK", "$2\r\nhi"). Fails after 5 s without a byte.
  Result<std::vector<std::string>> call(const std::vector<std::vector<std::string>>& commands);
  /// Instead of those 5 s.
  void set_patience(int seconds);

  /// For one who waits for several links: sends commands that are in wire form, and reads the
  /// replies that have begun to come, at least one.
  Status send(const std::string& request);
  Result<std::vector<std::string>> receive();
  int descriptor() const { return descriptor_.get(); }

 private:
  explicit RedisLink(dataplane::Descriptor descriptor) : descriptor_(std::move(descriptor)) {}
  Error lost() const;
  bool read_more();
  bool read_reply(std::string& reply);

  dataplane::Descriptor descriptor_;
  int patience_seconds_ = 5;
  std::string input_;
  std::size_t at_ = 0;
};

}  // namespace annulus::tools
