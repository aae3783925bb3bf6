// The library `struct`, which converts between values and binary records by a format string. Sizes
// and the default byte order are those of x86-64.
#include <algorithm>
#include <bit>
#include <cctype>

#include "services/lua/libraries/library.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// Reads the format in the first argument, field by field.
class RecordFormat {
 public:
  explicit RecordFormat(lua_State* state) : state_(state), rest_(luaL_checkstring(state, 1)) {}

  /// Returns false at the end of the format.
  bool next() {
    while (*rest_ != '\0') {
      charge(4);
      code_ = *rest_++;
      if (read_field()) return true;
      read_option();
    }
    return false;
  }

  char code() const { return code_; }
  /// This is 0 for a string whose length the format does not give.
  std::size_t bytes() const { return bytes_; }
  bool is_text() const { return code_ == 'c' || code_ == 's'; }
  std::size_t padding_at(std::size_t offset) const {
    if (is_text() || bytes_ == 0) return 0;
    const std::size_t unit = std::min(bytes_, alignment_);
    return (unit - (offset & (unit - 1))) & (unit - 1);
  }
  /// Where in the field the byte of this significance is.
  std::size_t place_of(std::size_t byte) const { return is_big_endian_ ? bytes_ - 1 - byte : byte; }

 private:
  bool read_field() {
    constexpr int kIntegerBytesLimit = 32;
    // clang-format off
    switch (code_) {
      case 's': bytes_ = 0; return true;
      case 'b': case 'B': case 'x': bytes_ = 1; return true;
      case 'h': case 'H': bytes_ = 2; return true;
      case 'f': bytes_ = 4; return true;
      case 'l': case 'L': case 'T': case 'd': bytes_ = 8; return true;
      case 'c': bytes_ = read_number(1); return true;
      case 'i': case 'I': bytes_ = read_number(4); break;
      default: return false;
    }
    // clang-format on
    if (bytes_ > kIntegerBytesLimit) {
      fail(state_, "integral size %d is larger than limit of %d", static_cast<int>(bytes_),
           kIntegerBytesLimit);
    }
    return true;
  }

  void read_option() {
    if (code_ == '<' || code_ == '>') {
      is_big_endian_ = code_ == '>';
    } else if (code_ == '!') {
      alignment_ = read_number(8);
      if (!std::has_single_bit(alignment_)) {
        fail(state_, "alignment %d is not a power of 2", static_cast<int>(alignment_));
      }
    } else if (code_ != ' ') {
      luaL_argerror(state_, 1, lua_pushfstring(state_, "invalid format option '%c'", code_));
    }
  }

  std::size_t read_number(std::size_t absent) {
    const char* const first = rest_;
    std::size_t number = 0;
    for (; *rest_ >= '0' && *rest_ <= '9'; ++rest_) {
      charge(1);
      number = number * 10 + static_cast<std::size_t>(*rest_ - '0');
      if (number > INT32_MAX) fail(state_, "integral size overflow");
    }
    return rest_ == first ? absent : number;
  }

  lua_State* state_;
  const char* rest_;
  char code_ = 0;
  std::size_t bytes_ = 0;
  std::size_t alignment_ = 1;
  bool is_big_endian_ = false;
};

std::uint64_t bits_of_field(char code, double number) {
  if (code == 'f') return std::bit_cast<std::uint32_t>(static_cast<float>(number));
  if (code == 'd') return std::bit_cast<std::uint64_t>(number);
  if (number >= 0x1p63) return number < 0x1p64 ? static_cast<std::uint64_t>(number) : 0;
  return static_cast<std::uint64_t>(to_integer(number));
}

double number_in_field(const RecordFormat& format, std::string_view field) {
  const std::size_t bytes = std::min<std::size_t>(format.bytes(), 8);
  std::uint64_t bits = 0;
  for (std::size_t i = 0; i < bytes; ++i) {
    bits |= std::uint64_t{static_cast<std::uint8_t>(field[format.place_of(i)])} << (8 * i);
  }
  if (format.code() == 'f') return std::bit_cast<float>(static_cast<std::uint32_t>(bits));
  if (format.code() == 'd') return std::bit_cast<double>(bits);
  if (std::isupper(format.code()) != 0 || bytes == 0) return static_cast<double>(bits);
  const std::size_t unused_bits = 64 - 8 * bytes;
  return static_cast<double>(static_cast<std::int64_t>(bits << unused_bits) >> unused_bits);
}

int struct_pack(lua_State* state) {
  TextBuilder record(state);
  int argument = 1;
  for (RecordFormat format(state); format.next();) {
    record.extend(format.padding_at(record.size()));
    if (format.code() == 'x') {
      record.add('\0');
    } else if (format.is_text()) {
      const std::string_view text = check_text(state, ++argument);
      luaL_argcheck(state, text.size() >= format.bytes(), argument + 1, "string too short");
      record.add(format.bytes() == 0 ? text : text.substr(0, format.bytes()));
      if (format.code() == 's') record.add('\0');
    } else {
      const std::uint64_t bits = bits_of_field(format.code(), luaL_checknumber(state, ++argument));
      char* const field = record.extend(format.bytes());
      for (std::size_t i = 0; i < std::min<std::size_t>(format.bytes(), 8); ++i) {
        field[format.place_of(i)] = static_cast<char>(bits >> (8 * i));
      }
    }
  }
  record.push();
  return 1;
}

int struct_unpack(lua_State* state) {
  RecordFormat format(state);
  const std::string_view record = check_text(state, 2);
  const lua_Integer position = luaL_optinteger(state, 3, 1);
  luaL_argcheck(state, position != 0, 3, "offset must be 1 or greater");
  luaL_argcheck(state, position > 0, 2, "data string too short");
  std::size_t at = static_cast<std::size_t>(position) - 1;
  lua_settop(state, 2);
  while (format.next()) {
    at += format.padding_at(at);
    std::size_t bytes = format.bytes();
    if (format.code() == 'c' && bytes == 0) {
      if (lua_gettop(state) == 2 || lua_isnumber(state, -1) == 0) {
        fail(state, "format 'c0' needs a previous size");
      }
      bytes = static_cast<std::size_t>(to_integer(lua_tonumber(state, -1)));
      lua_pop(state, 1);
    }
    luaL_argcheck(state, bytes <= record.size() && at <= record.size() - bytes, 2,
                  "data string too short");
    luaL_checkstack(state, 2, "too many results");
    if (format.code() == 's') {
      bytes = record.substr(at).find('\0');
      charge_bytes(std::min(bytes, record.size()));
      if (bytes == std::string_view::npos) fail(state, "unfinished string in data");
    }
    if (format.is_text()) {
      push_text(state, record.substr(at, bytes));
    } else if (format.code() != 'x') {
      lua_pushnumber(state, number_in_field(format, record.substr(at)));
    }
    at += bytes + (format.code() == 's' ? 1 : 0);
  }
  lua_pushinteger(state, static_cast<lua_Integer>(at + 1));
  return lua_gettop(state) - 2;
}

int struct_size(lua_State* state) {
  std::size_t bytes = 0;
  for (RecordFormat format(state); format.next();) {
    luaL_argcheck(state, format.code() != 's', 1, "option 's' has no fixed size");
    luaL_argcheck(state, format.code() != 'c' || format.bytes() != 0, 1,
                  "option 'c0' has no fixed size");
    bytes += format.padding_at(bytes) + format.bytes();
  }
  lua_pushinteger(state, static_cast<lua_Integer>(bytes));
  return 1;
}

}  // namespace

void push_struct_library(lua_State* state) {
  lua_createtable(state, 0, 3);
  set_functions(state, {{"pack", struct_pack}, {"size", struct_size}, {"unpack", struct_unpack}});
}

}  // namespace annulus::statemachine::kv::redis::lua
