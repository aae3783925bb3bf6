// The text of an EventCursor, which C++ and Redis clients store and can pass to each other. It has
// the number of the last event seen, a dash, and the check in hexadecimal: "17-9f3c60a2d41b7e05".
#pragma once

#include <array>
#include <charconv>
#include <optional>
#include <string>
#include <string_view>

#include "services/entity/entity_protocol.h"

namespace annulus::statemachine::entity {

constexpr std::string_view kInvalidCursor =
    "invalid cursor: use one that came with an event, or 0 for all events, - for those that are "
    "still kept, or $ for new ones";

/// The result takes the memory of `spare`.
inline std::string cursor_text(const EventCursor& cursor, std::string spare = {}) {
  std::array<char, 16> check{};
  char* const end = std::to_chars(check.begin(), check.end(), cursor.check, 16).ptr;
  spare.clear();
  spare.append(std::to_string(cursor.next - 1)).append(1, '-').append(check.data(), end);
  return spare;
}

inline std::optional<EventCursor> parse_cursor(std::string_view text) {
  if (text == "0") return EventCursor{};
  if (text == "-") return kOldestEvent;
  if (text == "$") return kNewEvents;
  const auto parse = [](std::string_view digits, std::uint64_t& number, int base) {
    const auto [end, error] = std::from_chars(digits.begin(), digits.end(), number, base);
    return error == std::errc{} && end == digits.end();
  };
  const std::size_t dash = text.find('-');
  std::uint64_t last = 0;
  std::uint64_t check = 0;
  if (dash == std::string_view::npos || !parse(text.substr(0, dash), last, 10) ||
      !parse(text.substr(dash + 1), check, 16) || last >= kNewEvents.next - 1) {
    return std::nullopt;
  }
  return EventCursor{last + 1, check};
}

}  // namespace annulus::statemachine::entity
