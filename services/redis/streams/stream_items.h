// The parts from which the items of a stream are built (stream.h, stream_group.h).
// A number below 0xf8 is one byte. Any other is the byte 0xf7 + n and then its n bytes, the high
// one first, so that memcmp() orders numbers. A string is its length as a number, and its bytes. An
// id is two numbers, of which the first always has the long form.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <string>
#include <string_view>

#include "dataplane/wire_int.h"
#include "services/redis/streams/stream_id.h"

namespace annulus::statemachine::kv::redis::stream_items {

/// The first byte of an item's key. The key of an entry is its id, which begins with a higher byte.
constexpr char kHead = 0;
constexpr char kTemplates = 1;
constexpr char kGroup = 2;
constexpr char kGroupContent = 3;

constexpr std::uint8_t kShortNumberMax = 0xf7;
constexpr std::size_t kNumberBytesMax = 9;

inline void append_long_number(std::string& to, std::uint64_t number) {
  const int bytes = (71 - std::countl_zero(number | 1U)) / 8;
  to += static_cast<char>(kShortNumberMax + bytes);
  for (int i = bytes - 1; i >= 0; --i) to += static_cast<char>(number >> (8 * i));
}
inline void append_number(std::string& to, std::uint64_t number) {
  if (number > kShortNumberMax) return append_long_number(to, number);
  to += static_cast<char>(number);
}
inline void append_string(std::string& to, std::string_view text) {
  append_number(to, text.size());
  to += text;
}
inline std::string with_id(std::string prefix, StreamId id) {
  append_long_number(prefix, id.ms);
  append_number(prefix, id.sequence);
  return prefix;
}

// Each of these removes what it returns from the front of `from`, and never reads beyond its end.
inline std::string_view take_bytes(std::string_view& from, std::uint64_t bytes) {
  const std::string_view taken = from.substr(0, bytes);
  from.remove_prefix(taken.size());
  return taken;
}
inline std::uint64_t take_number(std::string_view& from) {
  if (from.empty()) return 0;
  const auto first = static_cast<std::uint8_t>(take_bytes(from, 1)[0]);
  if (first <= kShortNumberMax) return first;
  std::uint64_t number = 0;
  for (const char byte : take_bytes(from, first - kShortNumberMax)) {
    number = number << 8U | static_cast<std::uint8_t>(byte);
  }
  return number;
}
inline std::string_view take_string(std::string_view& from) {
  const std::uint64_t bytes = take_number(from);
  return take_bytes(from, bytes);
}
inline StreamId take_id(std::string_view& from) {
  const std::uint64_t ms = take_number(from);
  return {ms, take_number(from)};
}

/// An id in a record. Records have a fixed size, so that changing one needs no memory.
struct FixedId {
  u64le ms{};
  u64le sequence{};

  static FixedId of(StreamId id) { return {id.ms, id.sequence}; }
  StreamId get() const { return {ms, sequence}; }
};

template <typename Record>
std::string_view record_bytes(const Record& record) {
  static_assert(alignof(Record) == 1);
  return {reinterpret_cast<const char*>(&record), sizeof(record)};
}
template <typename Record>
Record read_record(std::string_view value) {
  Record record{};
  value.copy(reinterpret_cast<char*>(&record), sizeof(record));
  return record;
}

}  // namespace annulus::statemachine::kv::redis::stream_items
