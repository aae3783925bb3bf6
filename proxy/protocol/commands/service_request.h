// Translates SERVICE.CALL, SERVICE.READ and SERVICE.EVENTS into commands of a program's own
// services, for the RequestBuilder.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/commands/reply_shape.h"

namespace annulus::proxy {

/// A service that clients may call. The built-in ones are never among them, because their native
/// commands would bypass the permissions for keys.
struct OwnService {
  std::string name;
  std::uint8_t id = 0;
  bool has_entities = false;
  bool quotes_arguments = false;
};

/// It refers to the arguments that it was made from.
class ServiceRequest {
 public:
  /// Returns the error for the client, or nothing.
  std::string parse(std::span<const OwnService> services, const CommandInfo& command,
                    redis::Arguments arguments);

  std::uint8_t service() const { return service_; }
  ReplyShape shape() const { return shape_; }
  std::uint32_t body_bytes() const;
  void encode(std::span<std::byte> body) const;
  /// These are the options of SERVICE.EVENTS.
  std::uint32_t count() const { return count_; }
  std::optional<std::uint64_t> block_ms() const { return block_ms_; }

 private:
  static constexpr std::uint32_t kDefaultCount = 1'000;

  std::string parse_events(redis::Arguments arguments);

  std::uint8_t service_ = 0;
  ReplyShape shape_{};
  redis::Arguments words_;  // The body has these with spaces between them, or else body_.
  std::string body_;
  std::uint32_t count_ = kDefaultCount;
  std::optional<std::uint64_t> block_ms_;
};

}  // namespace annulus::proxy
