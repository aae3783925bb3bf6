// Matches Lua 5.1's patterns. Unlike the matcher in Lua's library it charges for every step, and
// limits its recursion. A malformed pattern raises a Lua error.
#pragma once

#include <array>
#include <cstddef>
#include <string_view>

#include "services/lua/libraries/library.h"

namespace annulus::statemachine::kv::redis::lua {

class Matcher {
 public:
  static constexpr std::size_t kNoMatch = std::string_view::npos;

  /// The pattern ends at its first zero byte, and its anchor '^' has been removed.
  Matcher(lua_State* state, std::string_view subject, const char* pattern)
      : state_(state), machine_(Machine::running()), subject_(subject), pattern_(pattern) {}

  /// Returns the end of a match that starts at `begin`, or kNoMatch.
  std::size_t match_at(std::size_t begin);

  // These are about the last match. Without captures in the pattern, capture 0 is the whole match.
  int captures() const { return count_; }
  void push_capture(int index);
  /// Pushes at least one value, and returns their number.
  int push_captures();

 private:
  struct Capture {
    enum class Kind : std::uint8_t { kOpen, kText, kPosition };
    Kind kind;
    std::size_t begin;
    std::size_t end;
  };

  std::size_t match(std::size_t at, const char* item);
  std::size_t match_items(std::size_t at, const char* item);
  std::size_t match_repeated(std::size_t at, const char* item, const char* suffix);
  std::size_t open_capture(std::size_t at, const char* item);
  std::size_t close_capture(std::size_t at, const char* rest);
  std::size_t skip_special(std::size_t at, const char*& item);
  std::size_t skip_balanced(std::size_t at, char open, char close);
  const char* end_of_class(const char* item);
  bool accepts(std::size_t at, const char* item, const char* end);

  lua_State* state_;
  Machine& machine_;
  std::string_view subject_;
  const char* pattern_;
  std::string_view matched_;
  int depth_ = 0;
  int count_ = 0;
  std::array<Capture, LUA_MAXCAPTURES> captures_;
};

}  // namespace annulus::statemachine::kv::redis::lua
