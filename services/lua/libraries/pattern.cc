#include "services/lua/libraries/pattern.h"

#include <algorithm>
#include <cctype>

// NOLINTBEGIN(misc-no-recursion)
namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr int kPatternDepthMax = 200;

int byte_of(char c) { return static_cast<unsigned char>(c); }

/// `name` is what follows a '%'.
bool is_in_class(int byte, int name) {
  int found = 0;
  // clang-format off
  switch (std::tolower(name)) {
    case 'a': found = std::isalpha(byte); break;
    case 'c': found = std::iscntrl(byte); break;
    case 'd': found = std::isdigit(byte); break;
    case 'l': found = std::islower(byte); break;
    case 'p': found = std::ispunct(byte); break;
    case 's': found = std::isspace(byte); break;
    case 'u': found = std::isupper(byte); break;
    case 'w': found = std::isalnum(byte); break;
    case 'x': found = std::isxdigit(byte); break;
    case 'z': found = byte == 0 ? 1 : 0; break;
    default: return byte == name;
  }
  // clang-format on
  return (found != 0) == (std::islower(name) != 0);
}

/// `set` is the text between the brackets.
bool is_in_set(int byte, std::string_view set) {
  const bool is_negated = set.starts_with('^');
  bool found = false;
  for (std::size_t i = is_negated ? 1 : 0; i < set.size() && !found; ++i) {
    if (set[i] == '%') {
      found = is_in_class(byte, ++i < set.size() ? byte_of(set[i]) : ']');
    } else if (i + 2 < set.size() && set[i + 1] == '-') {
      found = byte_of(set[i]) <= byte && byte <= byte_of(set[i + 2]);
      i += 2;
    } else {
      found = byte_of(set[i]) == byte;
    }
  }
  return found != is_negated;
}

}  // namespace

std::size_t Matcher::match_at(std::size_t begin) {
  count_ = 0;
  const std::size_t end = match(begin, pattern_);
  if (end != kNoMatch) matched_ = subject_.substr(begin, end - begin);
  return end;
}

std::size_t Matcher::match(std::size_t at, const char* item) {
  if (++depth_ > kPatternDepthMax) fail(state_, "pattern too complex");
  const std::size_t end = match_items(at, item);
  --depth_;
  return end;
}

std::size_t Matcher::match_items(std::size_t at, const char* item) {
  while (at != kNoMatch) {
    machine_.charge(1);
    if (*item == '\0') return at;
    if (*item == '(') return open_capture(at, item);
    if (*item == ')') return close_capture(at, item + 1);
    if (*item == '$' && item[1] == '\0') return at == subject_.size() ? at : kNoMatch;
    if (*item == '%' && (item[1] == 'b' || item[1] == 'f' || std::isdigit(byte_of(item[1])) != 0)) {
      at = skip_special(at, item);
      continue;
    }
    const char* const suffix = end_of_class(item);
    if (*suffix == '*' || *suffix == '+' || *suffix == '-') return match_repeated(at, item, suffix);
    const bool is_accepted = accepts(at, item, suffix);
    if (*suffix == '?') {
      item = suffix + 1;
      const std::size_t end = is_accepted ? match(at + 1, item) : kNoMatch;
      if (end != kNoMatch) return end;
    } else {
      item = suffix;
      at = is_accepted ? at + 1 : kNoMatch;
    }
  }
  return kNoMatch;
}

std::size_t Matcher::match_repeated(std::size_t at, const char* item, const char* suffix) {
  if (*suffix == '-') {
    for (;; ++at) {
      const std::size_t end = match(at, suffix + 1);
      if (end != kNoMatch || !accepts(at, item, suffix)) return end;
    }
  }
  std::size_t longest = at;
  while (accepts(longest, item, suffix)) ++longest;
  const std::size_t shortest = *suffix == '+' ? at + 1 : at;
  for (std::size_t next = longest + 1; next > shortest; --next) {
    const std::size_t end = match(next - 1, suffix + 1);
    if (end != kNoMatch) return end;
  }
  return kNoMatch;
}

std::size_t Matcher::open_capture(std::size_t at, const char* item) {
  if (count_ == LUA_MAXCAPTURES) fail(state_, "too many captures");
  const bool is_position = item[1] == ')';
  captures_[count_++] = {is_position ? Capture::Kind::kPosition : Capture::Kind::kOpen, at, at};
  const std::size_t end = match(at, item + (is_position ? 2 : 1));
  if (end == kNoMatch) --count_;
  return end;
}

std::size_t Matcher::close_capture(std::size_t at, const char* rest) {
  int index = count_ - 1;
  while (index >= 0 && captures_[index].kind != Capture::Kind::kOpen) --index;
  if (index < 0) fail(state_, "invalid pattern capture");
  captures_[index] = {Capture::Kind::kText, captures_[index].begin, at};
  const std::size_t end = match(at, rest);
  if (end == kNoMatch) captures_[index].kind = Capture::Kind::kOpen;
  return end;
}

/// Matches %b, %f or a reference to a capture, and moves `item` past it.
std::size_t Matcher::skip_special(std::size_t at, const char*& item) {
  const char kind = item[1];
  item += 2;
  if (kind == 'b') {
    if (item[0] == '\0' || item[1] == '\0') fail(state_, "unbalanced pattern");
    item += 2;
    return skip_balanced(at, item[-2], item[-1]);
  }
  if (kind == 'f') {
    if (*item != '[') fail(state_, "missing '[' after '%%f' in pattern");
    const char* const first = item + 1;
    item = end_of_class(item);
    const std::string_view set(first, static_cast<std::size_t>(item - 1 - first));
    const int before = at == 0 ? 0 : byte_of(subject_[at - 1]);
    const int after = at == subject_.size() ? 0 : byte_of(subject_[at]);
    return !is_in_set(before, set) && is_in_set(after, set) ? at : kNoMatch;
  }
  const int index = kind - '1';
  if (index < 0 || index >= count_ || captures_[index].kind == Capture::Kind::kOpen) {
    fail(state_, "invalid capture index");
  }
  const Capture& capture = captures_[index];
  const std::string_view text = subject_.substr(capture.begin, capture.end - capture.begin);
  charge_bytes(text.size());
  const bool is_equal =
      capture.kind == Capture::Kind::kText && subject_.substr(at).starts_with(text);
  return is_equal ? at + text.size() : kNoMatch;
}

std::size_t Matcher::skip_balanced(std::size_t at, char open, char close) {
  if (at == subject_.size() || subject_[at] != open) return kNoMatch;
  for (std::size_t unclosed = 1; ++at < subject_.size();) {
    machine_.charge(1);
    if (subject_[at] == close) {
      if (--unclosed == 0) return at + 1;
    } else if (subject_[at] == open) {
      ++unclosed;
    }
  }
  return kNoMatch;
}

const char* Matcher::end_of_class(const char* item) {
  if (*item == '%') {
    if (item[1] == '\0') fail(state_, "malformed pattern (ends with '%%')");
    return item + 2;
  }
  if (*item != '[') return item + 1;
  const char* next = item + (item[1] == '^' ? 2 : 1);
  do {  // The first member may be a ']'.
    machine_.charge(1);
    if (*next == '\0') fail(state_, "malformed pattern (missing ']')");
    next += *next == '%' && next[1] != '\0' ? 2 : 1;
  } while (*next != ']');
  return next + 1;
}

bool Matcher::accepts(std::size_t at, const char* item, const char* end) {
  const auto item_bytes = static_cast<std::size_t>(end - item);
  machine_.charge(1 + item_bytes / 4);
  if (at == subject_.size()) return false;
  const int byte = byte_of(subject_[at]);
  if (*item == '%') return is_in_class(byte, byte_of(item[1]));
  if (*item == '[') return is_in_set(byte, {item + 1, item_bytes - 2});
  return *item == '.' || byte_of(*item) == byte;
}

void Matcher::push_capture(int index) {
  if (index == 0 && count_ == 0) return push_text(state_, matched_);
  if (index >= count_) fail(state_, "invalid capture index");
  const Capture& capture = captures_[index];
  if (capture.kind == Capture::Kind::kOpen) fail(state_, "unfinished capture");
  if (capture.kind == Capture::Kind::kPosition) {
    return lua_pushinteger(state_, static_cast<lua_Integer>(capture.begin) + 1);
  }
  push_text(state_, subject_.substr(capture.begin, capture.end - capture.begin));
}

int Matcher::push_captures() {
  const int values = std::max(count_, 1);
  luaL_checkstack(state_, values, "too many captures");
  for (int index = 0; index < values; ++index) push_capture(index);
  return values;
}

}  // namespace annulus::statemachine::kv::redis::lua
// NOLINTEND(misc-no-recursion)
