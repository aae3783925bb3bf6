// Writes a Lua value as JSON.
#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>

#include "services/lua/libraries/json.h"

// NOLINTBEGIN(misc-no-recursion)
namespace annulus::statemachine::kv::redis::lua {
namespace {

class JsonEncoder {
 public:
  JsonEncoder(lua_State* state, const JsonOptions& options)
      : state_(state), options_(options), text_(state) {}

  /// Adds the value at the top of the stack.
  void add_value(int depth) {
    charge(4);
    const int type = lua_type(state_, -1);
    if (type == LUA_TSTRING) return add_string(text_at(state_, -1));
    if (type == LUA_TNUMBER) return add_number(-1);
    if (type == LUA_TTABLE) return add_table(depth + 1);
    if (type == LUA_TBOOLEAN) return text_.add(lua_toboolean(state_, -1) != 0 ? "true" : "false");
    if (type != LUA_TNIL && type != LUA_TLIGHTUSERDATA) refuse(-1, "type not supported");
    text_.add("null");
  }

  void push() { text_.push(); }

 private:
  [[noreturn]] void refuse(int index, const char* reason) {
    fail(state_, "Cannot serialise %s: %s", luaL_typename(state_, index), reason);
  }

  void add_string(std::string_view text) {
    constexpr std::string_view kEscaped = "\"\\/\b\f\n\r\t";
    constexpr std::string_view kLetters = "\"\\/bfnrt";
    constexpr std::string_view kDigits = "0123456789abcdef";
    charge(text.size() / 4);
    text_.add('"');
    std::size_t copied = 0;
    for (std::size_t i = 0; i < text.size(); ++i) {
      const auto byte = static_cast<std::uint8_t>(text[i]);
      if (byte >= ' ' && byte != '"' && byte != '\\' && byte != '/' && byte != 0x7f) continue;
      text_.add(text.substr(copied, i - copied));
      copied = i + 1;
      text_.add('\\');
      if (const std::size_t found = kEscaped.find(text[i]); found != std::string_view::npos) {
        text_.add(kLetters[found]);
      } else {
        const std::array<char, 5> code = {'u', '0', '0', kDigits[byte / 16], kDigits[byte % 16]};
        text_.add({code.data(), code.size()});
      }
    }
    text_.add(text.substr(copied));
    text_.add('"');
  }

  void add_number(int index) {
    const double number = lua_tonumber(state_, index);
    if (!std::isfinite(number)) {
      const int mode = options_.encodes_invalid_numbers;
      if (mode == JsonOptions::kRefuse) refuse(index, "must not be NaN or Inf");
      if (mode == JsonOptions::kWriteNull) return text_.add("null");
      if (std::isnan(number)) return text_.add("nan");
    }
    charge(16);
    std::array<char, 32> digits{};
    const char* const end = std::to_chars(digits.data(), digits.data() + digits.size(), number,
                                          std::chars_format::general, options_.precision)
                                .ptr;
    text_.add({digits.data(), static_cast<std::size_t>(end - digits.data())});
  }

  /// Returns 0 if the table is to be written as an object.
  int array_length() {
    double length = 0;
    double elements = 0;
    for (lua_pushnil(state_); lua_next(state_, -2) != 0; lua_pop(state_, 1), ++elements) {
      charge(4);
      const double key = lua_type(state_, -2) == LUA_TNUMBER ? lua_tonumber(state_, -2) : 0;
      if (key < 1 || key != std::floor(key) || key >= INT32_MAX) {
        lua_pop(state_, 2);
        return 0;
      }
      length = std::max(length, key);
    }
    const bool is_sparse = options_.sparse_ratio > 0 && length > options_.sparse_safe &&
                           length > elements * options_.sparse_ratio;
    if (is_sparse && options_.sparse_as_object == 0) refuse(-1, "excessively sparse array");
    return is_sparse ? 0 : static_cast<int>(length);
  }

  void add_table(int depth) {
    if (depth > std::min(options_.encode_depth_max, kNestingMax) ||
        lua_checkstack(state_, 3) == 0) {
      fail(state_, "Cannot serialise, excessive nesting (%d)", depth);
    }
    const int length = array_length();
    if (length == 0) return add_object(depth);
    for (int i = 1; i <= length; ++i, lua_pop(state_, 1)) {
      text_.add(i == 1 ? '[' : ',');
      lua_rawgeti(state_, -1, i);
      add_value(depth);
    }
    text_.add(']');
  }

  void add_object(int depth) {
    text_.add('{');
    const std::size_t start = text_.size();
    for (lua_pushnil(state_); lua_next(state_, -2) != 0; lua_pop(state_, 1)) {
      if (text_.size() != start) text_.add(',');
      if (lua_type(state_, -2) == LUA_TSTRING) {
        add_string(text_at(state_, -2));
      } else {
        if (lua_type(state_, -2) != LUA_TNUMBER) refuse(-2, "table key must be a number or string");
        text_.add('"');
        add_number(-2);
        text_.add('"');
      }
      text_.add(':');
      add_value(depth);
    }
    text_.add('}');
  }

  lua_State* state_;
  const JsonOptions& options_;
  TextBuilder text_;
};

}  // namespace

void encode_json(lua_State* state, const JsonOptions& options) {
  JsonEncoder encoder(state, options);
  encoder.add_value(0);
  encoder.push();
}

}  // namespace annulus::statemachine::kv::redis::lua
// NOLINTEND(misc-no-recursion)
