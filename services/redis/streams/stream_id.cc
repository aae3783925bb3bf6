#include "services/redis/streams/stream_id.h"

#include <algorithm>
#include <charconv>

namespace annulus::statemachine::kv::redis {
namespace {

/// In ids, unlike in other numbers, Redis allows leading spaces, a plus sign and leading zeros.
bool parse_id_part(std::string_view text, std::uint64_t& value) {
  text.remove_prefix(std::min(text.find_first_not_of(" \t\n\v\f\r"), text.size()));
  if (text.starts_with('+')) text.remove_prefix(1);
  const char* const end = text.data() + text.size();
  const std::from_chars_result result = std::from_chars(text.data(), end, value);
  return result.ec == std::errc() && result.ptr == end;
}

}  // namespace

std::optional<StreamId> StreamId::next() const {
  if (sequence != UINT64_MAX) return StreamId{ms, sequence + 1};
  if (ms != UINT64_MAX) return StreamId{ms + 1, 0};
  return std::nullopt;
}

std::optional<StreamId> StreamId::previous() const {
  if (sequence != 0) return StreamId{ms, sequence - 1};
  if (ms != 0) return StreamId{ms - 1, UINT64_MAX};
  return std::nullopt;
}

std::optional<StreamId> StreamId::parse(std::string_view text, std::uint64_t default_sequence) {
  constexpr std::size_t kTextBytesMax = 127;
  StreamId id{0, default_sequence};
  const std::size_t dash = text.find('-');
  if (text.size() > kTextBytesMax || !parse_id_part(text.substr(0, dash), id.ms) ||
      (dash != std::string_view::npos && !parse_id_part(text.substr(dash + 1), id.sequence))) {
    return std::nullopt;
  }
  return id;
}

StreamIdText::StreamIdText(StreamId id) {
  char* end = std::to_chars(text_.data(), text_.data() + kDigitsMax, id.ms).ptr;
  *end++ = '-';
  end = std::to_chars(end, end + kDigitsMax, id.sequence).ptr;
  bytes_ = static_cast<std::size_t>(end - text_.data());
}

}  // namespace annulus::statemachine::kv::redis
