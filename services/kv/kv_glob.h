// Patterns as Redis has them for keys: *, ?, [abc], [^a-z], and \ before what is meant literally.
// Replicas and proxies match all their patterns with it, and it counts its work in the work meter.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/rules.h"

namespace annulus::statemachine::kv {

/// This is enough for the longest key with each of its bytes in brackets.
constexpr std::size_t kPatternBytesMax = 4'096;

/// Returns the error for a Redis client whose pattern is longer than that.
std::string long_pattern_error(std::string_view pattern);

/// It tries one position of the text after another, which is quickest for usual patterns. If that
/// takes long, it goes on with an automaton that reads each byte of the text once. Without
/// Rules::bounds_commands() it has no automaton, because scripts were charged for every try.
class Glob {
 public:
  /// `pattern` outlives it.
  explicit Glob(std::string_view pattern, consensus::Rules rules = {})
      : pattern_(pattern), may_use_automaton_(rules.bounds_commands()) {}

  bool matches(std::string_view text);

 private:
  void build_automaton();
  bool run_automaton(std::string_view text);

  std::string_view pattern_;
  bool may_use_automaton_;
  // Bit i of a row stands for the place before the pattern's element i. Stars are no elements.
  std::size_t elements_ = 0;
  std::size_t row_words_ = 0;
  /// There is a row for each byte, with the elements that match it. A row with the stars and one
  /// with the present states follow. It is empty until a text needs it.
  std::vector<std::uint64_t> rows_;
};

inline bool matches_glob(std::string_view pattern, std::string_view text,
                         consensus::Rules rules = {}) {
  return Glob(pattern, rules).matches(text);
}

}  // namespace annulus::statemachine::kv
