// Which connections a CLIENT KILL names. A filter refers to the arguments that it was parsed from.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "proxy/connection/connection.h"

namespace annulus::proxy {

/// A client's address as CLIENT LIST shows it: "127.0.0.1:50000".
std::string peer_text(const sockaddr_in& peer);

class ClientFilter {
 public:
  /// Returns the error for the client, or nothing. `listen` is the proxy's address and port.
  std::string parse(std::span<const std::string_view> arguments, std::string_view listen);

  /// True for CLIENT KILL with only an address, which answers OK or an error instead of a count.
  bool is_old_form() const { return old_form_; }
  bool matches(const Connection& connection, const Connection& caller) const;

 private:
  std::string parse_filter(std::string_view name, std::string_view value, std::string_view listen);

  bool old_form_ = false;
  bool skips_caller_ = true;
  bool other_listener_ = false;
  std::uint64_t id_ = 0;  // 0: any
  std::optional<std::string_view> peer_;
  std::string_view type_;  // empty: any
};

}  // namespace annulus::proxy
