// Reads JSON into a Lua value. The text ends at its first zero byte.
#include <strings.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <cstring>

#include "services/lua/libraries/json.h"

// NOLINTBEGIN(misc-no-recursion)
namespace annulus::statemachine::kv::redis::lua {
namespace {

/// Splits the text into tokens. For a token that is a whole value it pushes that value.
class JsonScanner {
 public:
  static constexpr char kValue = 'v';
  static constexpr char kString = '"';
  static constexpr char kEnd = '\0';
  static constexpr char kInvalid = '?';

  JsonScanner(lua_State* state, const char* text, bool accepts_invalid_numbers)
      : state_(state), text_(text), at_(text), accepts_invalid_numbers_(accepts_invalid_numbers) {}

  /// Returns one of the constants above, or a punctuation mark.
  char next() {
    charge(4);
    while (*at_ == ' ' || *at_ == '\t' || *at_ == '\n' || *at_ == '\r') ++at_;
    token_ = at_;
    // clang-format off
    switch (*at_) {
      case kEnd: name_ = "T_END"; return kEnd;
      case '{': name_ = "T_OBJ_BEGIN"; return *at_++;
      case '}': name_ = "T_OBJ_END"; return *at_++;
      case '[': name_ = "T_ARR_BEGIN"; return *at_++;
      case ']': name_ = "T_ARR_END"; return *at_++;
      case ':': name_ = "T_COLON"; return *at_++;
      case ',': name_ = "T_COMMA"; return *at_++;
      case '"': name_ = "T_STRING"; return scan_string();
      default: return scan_word();
    }
    // clang-format on
  }

  int offset() const { return static_cast<int>(at_ - text_); }

  [[noreturn]] void reject_token(const char* expected) const {
    fail(state_, "Expected %s but found %s at character %d", expected, name_,
         static_cast<int>(token_ - text_) + 1);
  }

 private:
  char invalid(const char* reason) {
    name_ = reason;
    token_ = at_;
    return kInvalid;
  }

  bool skip(std::string_view word) {
    if (std::strncmp(at_, word.data(), word.size()) != 0) return false;
    at_ += word.size();
    return true;
  }

  static bool is_digit(char c) { return c >= '0' && c <= '9'; }

  /// Whether strtod() may read a number here that JSON does not allow.
  bool is_at_invalid_number() const {
    const char* const digits = *at_ == '-' ? at_ + 1 : at_;
    if (*digits == '0') return digits[1] == 'x' || digits[1] == 'X' || is_digit(digits[1]);
    return *at_ == '+' || strncasecmp(digits, "inf", 3) == 0 || strncasecmp(digits, "nan", 3) == 0;
  }

  char scan_word() {
    if (skip("true") || skip("false")) {
      name_ = "T_BOOLEAN";
      lua_pushboolean(state_, *token_ == 't' ? 1 : 0);
      return kValue;
    }
    if (skip("null")) {
      name_ = "T_NULL";
      lua_pushlightuserdata(state_, nullptr);
      return kValue;
    }
    const bool starts_as_number = *at_ == '-' || is_digit(*at_);
    if (is_at_invalid_number() ? !accepts_invalid_numbers_ : !starts_as_number) {
      return invalid(starts_as_number ? "invalid number" : "invalid token");
    }
    charge(16);
    char* end = nullptr;
    const double number = std::strtod(at_, &end);
    if (end == at_) return invalid("invalid number");
    at_ = end;
    name_ = "T_NUMBER";
    lua_pushnumber(state_, number);
    return kValue;
  }

  char scan_string() {
    constexpr std::string_view kLetters = "\"\\/bfnrt";
    constexpr std::string_view kMeanings = "\"\\/\b\f\n\r\t";
    TextBuilder text(state_);
    for (++at_;;) {
      const std::size_t plain_bytes = std::strcspn(at_, "\"\\");
      text.add({at_, plain_bytes});
      at_ += plain_bytes;
      if (*at_ == '"') break;
      if (*at_ == '\0') return invalid("unexpected end of string");
      if (at_[1] == 'u') {
        if (!scan_code_point(text)) return invalid("invalid unicode escape code");
        continue;
      }
      const std::size_t found = kLetters.find(at_[1]);
      if (found == std::string_view::npos) return invalid("invalid escape code");
      text.add(kMeanings[found]);
      at_ += 2;
    }
    ++at_;
    text.push();
    return kString;
  }

  /// Reads an escape of the form \uXXXX.
  static bool read_code_unit(const char* escape, std::uint32_t& unit) {
    return strnlen(escape, 6) == 6 && escape[0] == '\\' && escape[1] == 'u' &&
           std::from_chars(escape + 2, escape + 6, unit, 16).ptr == escape + 6;
  }

  bool scan_code_point(TextBuilder& text) {
    std::uint32_t code = 0;
    if (!read_code_unit(at_, code) || (code & 0xfc00U) == 0xdc00) return false;
    if ((code & 0xfc00U) == 0xd800) {
      std::uint32_t low = 0;
      if (!read_code_unit(at_ + 6, low) || (low & 0xfc00U) != 0xdc00) return false;
      code = 0x10000 + ((code & 0x3ffU) << 10U | (low & 0x3ffU));
      at_ += 6;
    }
    at_ += 6;
    unsigned following =
        (code >= 0x80 ? 1 : 0) + (code >= 0x800 ? 1 : 0) + (code >= 0x10000 ? 1 : 0);
    const std::uint32_t lead = following == 0 ? 0 : 0xff80U >> following;
    text.add(static_cast<char>(lead | code >> (6 * following)));
    while (following-- > 0) text.add(static_cast<char>(0x80U | (code >> (6 * following) & 0x3fU)));
    return true;
  }

  lua_State* state_;
  const char* text_;
  const char* at_;
  bool accepts_invalid_numbers_;
  const char* token_ = nullptr;
  const char* name_ = "";  // of the last token, for error messages
};

class JsonParser {
 public:
  JsonParser(lua_State* state, const JsonOptions& options, const char* text)
      : state_(state),
        scanner_(state, text, options.decodes_invalid_numbers != 0),
        depth_max_(std::min(options.decode_depth_max, kNestingMax)) {}

  void push_document() {
    finish_value(scanner_.next(), 1);
    if (scanner_.next() != JsonScanner::kEnd) scanner_.reject_token("the end");
  }

 private:
  /// Leaves the value that starts with `token` on the stack.
  void finish_value(char token, int depth) {
    if (token == JsonScanner::kValue || token == JsonScanner::kString) return;
    if (token != '{' && token != '[') scanner_.reject_token("value");
    if (depth > depth_max_ || lua_checkstack(state_, 4) == 0) {
      fail(state_, "Found too many nested data structures (%d) at character %d", depth,
           scanner_.offset());
    }
    lua_newtable(state_);
    token == '{' ? fill_object(depth + 1) : fill_array(depth + 1);
  }

  void fill_object(int depth) {
    char token = scanner_.next();
    if (token == '}') return;
    for (;; token = scanner_.next()) {
      if (token != JsonScanner::kString) scanner_.reject_token("object key string");
      if (scanner_.next() != ':') scanner_.reject_token("colon");
      finish_value(scanner_.next(), depth);
      lua_rawset(state_, -3);
      token = scanner_.next();
      if (token == '}') return;
      if (token != ',') scanner_.reject_token("comma or object end");
    }
  }

  void fill_array(int depth) {
    char token = scanner_.next();
    if (token == ']') return;
    for (int index = 1;; ++index, token = scanner_.next()) {
      finish_value(token, depth);
      lua_rawseti(state_, -2, index);
      token = scanner_.next();
      if (token == ']') return;
      if (token != ',') scanner_.reject_token("comma or array end");
    }
  }

  lua_State* state_;
  JsonScanner scanner_;
  int depth_max_;
};

}  // namespace

void decode_json(lua_State* state, const JsonOptions& options, std::string_view text) {
  if (text.size() >= 2 && (text[0] == '\0' || text[1] == '\0')) {
    fail(state, "JSON parser does not support UTF-16 or UTF-32");
  }
  charge(text.size() / 4);
  JsonParser(state, options, text.data()).push_document();
}

}  // namespace annulus::statemachine::kv::redis::lua
// NOLINTEND(misc-no-recursion)
