// Reads replies in RESP2 or RESP3, one item at a time and without copying. The proxy, the tools and
// the tests use it. The commands that clients send have their own parser in the proxy.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>
#include <string_view>

namespace annulus::statemachine::kv::redis {

/// One value, or the head of an aggregate, whose elements are the items that follow it.
struct RespItem {
  static constexpr char kNull = '_';  // also for the null string and the null array of RESP2
  static constexpr char kMalformed = '?';

  /// The item's first byte, such as '$' or '*'. An item of an unknown type is taken to be one line.
  char type = 0;
  /// The content of a string, and for any other item the rest of its line.
  std::string_view text{};
  std::uint64_t elements = 0;  // A map has two for each entry.
};

/// Removes the first item from `input`. Returns nothing, and leaves `input` as it is, if the item
/// is incomplete. An empty line, or a length that is no number, is kMalformed.
inline std::optional<RespItem> take_resp_item(std::string_view& input) {
  constexpr std::string_view kLineEnd = "\r\n";
  const std::size_t line_bytes = input.find(kLineEnd);
  if (line_bytes == std::string_view::npos) return std::nullopt;
  std::string_view rest = input.substr(line_bytes + kLineEnd.size());
  RespItem item{RespItem::kMalformed};
  if (line_bytes != 0) item = {input[0], input.substr(1, line_bytes - 1)};

  const bool is_string = item.type == '$' || item.type == '=';
  if (is_string || item.type == '*' || item.type == '%' || item.type == '~' || item.type == '>') {
    std::int64_t length = 0;
    const char* const text_end = item.text.data() + item.text.size();
    const auto [end, error] = std::from_chars(item.text.data(), text_end, length);
    const auto count = static_cast<std::uint64_t>(length);
    if (error != std::errc{} || end != text_end) {
      item.type = RespItem::kMalformed;
    } else if (length < 0) {
      item = {RespItem::kNull};
    } else if (is_string) {
      if (rest.size() < count + kLineEnd.size()) return std::nullopt;
      item.text = rest.substr(0, count);
      rest.remove_prefix(count + kLineEnd.size());
    } else {
      item.elements = item.type == '%' ? 2 * count : count;
    }
  }
  input = rest;
  return item;
}

}  // namespace annulus::statemachine::kv::redis
