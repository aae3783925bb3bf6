// Patterns as Redis has them for keys: *, ?, [abc], [^a-z], and \ before what is meant literally.
#pragma once

#include <cstddef>
#include <string_view>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {

namespace detail {
/// Whether the set at the start of `pattern` ("[...") has `c`. Takes it off.
inline bool take_set(std::string_view& pattern, unsigned char c) {
  pattern.remove_prefix(1);
  const bool inverted = pattern.starts_with('^');
  if (inverted) pattern.remove_prefix(1);
  bool found = false;
  while (!pattern.empty() && pattern[0] != ']') {
    count_work(20);
    auto first = static_cast<unsigned char>(pattern[0]);
    auto last = first;
    std::size_t bytes = 1;
    if (first == '\\' && pattern.size() >= 2) {
      first = last = static_cast<unsigned char>(pattern[1]);
      bytes = 2;
    } else if (pattern.size() >= 3 && pattern[1] == '-') {
      last = static_cast<unsigned char>(pattern[2]);
      bytes = 3;
    }
    found = found || (first <= c && c <= last) || (last <= c && c <= first);
    pattern.remove_prefix(bytes);
  }
  if (!pattern.empty()) pattern.remove_prefix(1);
  return found != inverted;
}

/// Whether the element at the start of `pattern`, which is no *, is matched by `c`. Takes it off.
inline bool take_one(std::string_view& pattern, char c) {
  if (pattern[0] == '[') return take_set(pattern, static_cast<unsigned char>(c));
  const bool any = pattern[0] == '?';
  if (pattern[0] == '\\' && pattern.size() >= 2) pattern.remove_prefix(1);
  const bool same = any || pattern[0] == c;
  pattern.remove_prefix(1);
  return same;
}
}  // namespace detail

/// In time proportional to the product of the lengths, at worst.
inline bool matches_glob(std::string_view pattern, std::string_view text) {
  // Where to try again: behind the last *, which then takes one character more.
  std::string_view pattern_again;
  std::string_view text_again;
  bool can_again = false;
  while (!text.empty() || !pattern.empty()) {
    count_work(20);
    if (pattern.starts_with('*')) {
      pattern.remove_prefix(1);
      if (pattern.empty()) return true;
      pattern_again = pattern;
      text_again = text;
      can_again = true;
      continue;
    }
    if (!text.empty() && !pattern.empty() && detail::take_one(pattern, text[0])) {
      text.remove_prefix(1);
      continue;
    }
    if (!can_again || text_again.empty()) return false;
    text_again.remove_prefix(1);
    text = text_again;
    pattern = pattern_again;
  }
  return true;
}

}  // namespace annulus::statemachine::kv
