// Appends the numbers and strings of Redis's serialization to a string. Nothing is compressed, so
// that the same content gives the same bytes on every machine.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "services/kv/joined_text.h"
#include "services/rdb/format.h"

namespace annulus::statemachine::kv::redis::rdb {

inline void append_little_endian(std::string& to, std::uint64_t number, std::size_t bytes) {
  append_joined(to, std::string_view(reinterpret_cast<const char*>(&number), bytes));
}

inline void append_big_endian(std::string& to, std::uint64_t number, std::size_t bytes) {
  for (std::size_t i = bytes; i-- > 0;) to += static_cast<char>(number >> (8 * i));
}

/// It always takes nine bytes, so it can be overwritten with another length.
inline void append_wide_length(std::string& to, std::uint64_t length) {
  to += static_cast<char>(kLength64);
  append_big_endian(to, length, 8);
}

inline void append_length(std::string& to, std::uint64_t length) {
  if (length < 0x40) return append_big_endian(to, length, 1);
  if (length < 0x4000) return append_big_endian(to, length | 0x4000U, 2);
  if (length > UINT32_MAX) return append_wide_length(to, length);
  to += static_cast<char>(kLength32);
  append_big_endian(to, length, 4);
}

inline void append_string(std::string& to, std::string_view text) {
  if (text.size() < 0x40) {
    const auto length = static_cast<char>(text.size());
    return append_joined(to, std::string_view(&length, 1), text);
  }
  append_length(to, text.size());
  to += text;
}

/// Builds a listpack.
class ListpackWriter {
 public:
  void add(std::string_view text);
  void add_integer(std::uint64_t bits);
  void add_all(const ListpackWriter& other);

  std::size_t bytes() const { return elements_.size(); }
  std::string finish() const;

 private:
  void end_element(std::size_t begin);

  std::string elements_;
  std::uint64_t count_ = 0;
};

}  // namespace annulus::statemachine::kv::redis::rdb
