#include "proxy/state/hit_counts.h"

#include <algorithm>
#include <optional>
#include <string_view>

namespace annulus::proxy {
namespace {

/// Returns whether a reply in RESP has only nulls, zeros, empty aggregates, the type "none" or the
/// TTL -2, or is the end of an empty scan.
bool shows_nothing(std::string_view reply) {
  if (reply == "*2\r\n$1\r\n0\r\n*0\r\n") return true;
  while (reply.size() >= 3) {
    const char type = reply[0];
    const bool is_aggregate = type == '*' || type == '%' || type == '~';
    const bool is_nothing = type == '$'
                                ? reply[1] == '-'
                                : type == '_' || reply.starts_with(":0") ||
                                      reply.starts_with(":-2\r") || reply.starts_with("+none");
    if (!is_aggregate && !is_nothing) return false;
    const auto* const line_end = std::find(reply.begin() + 2, reply.end() - 1, '\n');
    reply = {line_end + 1, reply.end()};
  }
  return true;
}

}  // namespace

void HitCounts::add(std::uint32_t lookups, ReplyShape shape, statemachine::CommandStatus status,
                    std::span<const std::byte> reply) {
  namespace kv = statemachine::kv;
  if (is_looked_up_value(shape)) return add_value(status);
  // The only read with this shape is the fence of an import.
  if (lookups == 0 || shape == native_shape(redis::NativeShape::kOkOrNull)) return;
  if (status != statemachine::CommandStatus::kOk) return add_value(status);
  if (shape == ReplyShape::kResp) {
    const std::string_view text = kv::as_text(reply);
    if (!text.starts_with('-')) ++(shows_nothing(text) ? misses_ : hits_);
    return;
  }
  std::uint64_t found = lookups;
  if (shape == native_shape(redis::NativeShape::kInteger)) {
    found = std::min(found, static_cast<std::uint64_t>(kv::decode_integer(reply)));
  } else if (shape == native_shape(redis::NativeShape::kValues)) {
    std::optional<kv::Bytes> value;
    for (kv::ReadManyReply values(reply); values.next(value);) found -= value ? 0 : 1;
  }
  hits_ += found;
  misses_ += lookups - found;
}

}  // namespace annulus::proxy
