#include "services/kv/kv_glob.h"

#include <algorithm>
#include <bit>
#include <bitset>
#include <optional>
#include <span>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::uint64_t kGlobStepWork = 20;
constexpr std::uint64_t kGlobWordWork = 8;
constexpr std::size_t kByteValues = 256;

/// Takes the set ("[...") off the start of `pattern`, and calls `visit(low, high)` for each of its
/// ranges until that returns false. Returns whether the set is inverted.
template <typename Visit>
bool take_glob_set(std::string_view& pattern, const Visit& visit) {
  pattern.remove_prefix(1);
  const bool is_inverted = pattern.starts_with('^');
  if (is_inverted) pattern.remove_prefix(1);
  while (!pattern.empty() && pattern[0] != ']') {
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
    pattern.remove_prefix(bytes);
    if (!visit(std::min(first, last), std::max(first, last))) break;
  }
  if (!pattern.empty()) pattern.remove_prefix(1);
  return is_inverted;
}

/// Takes the element off the start of `pattern`, which is no star, as take_glob_set() takes a set.
template <typename Visit>
bool take_glob_element(std::string_view& pattern, const Visit& visit) {
  if (pattern[0] == '[') {
    return take_glob_set(pattern, [&](unsigned low, unsigned high) { return visit(low, high, 1); });
  }
  const bool is_any = pattern[0] == '?';
  if (pattern[0] == '\\' && pattern.size() >= 2) pattern.remove_prefix(1);
  const auto byte = static_cast<unsigned char>(pattern[0]);
  if (!is_any) visit(byte, byte, 0);
  pattern.remove_prefix(1);
  return is_any;
}

/// Its time is proportional to the product of the lengths, at worst. Returns nothing if it has
/// used up `steps_left`.
std::optional<bool> match_by_trying(std::string_view pattern, std::string_view text,
                                    std::int64_t& steps_left) {
  // After a mismatch it resumes behind the last star, which then takes one more byte.
  std::string_view pattern_after_star;
  std::string_view text_after_star;
  while (!text.empty() || !pattern.empty()) {
    if (--steps_left < 0) return std::nullopt;
    if (pattern.starts_with('*')) {
      pattern.remove_prefix(1);
      if (pattern.empty()) return true;
      pattern_after_star = pattern;
      text_after_star = text;
      continue;
    }
    if (!text.empty() && !pattern.empty()) {
      const unsigned byte = static_cast<unsigned char>(text[0]);
      bool is_listed = false;
      const bool is_inverted =
          take_glob_element(pattern, [&](unsigned low, unsigned high, std::int64_t steps) {
            is_listed |= low <= byte && byte <= high;
            steps_left -= steps;
            return steps_left >= 0;
          });
      if (steps_left < 0) return std::nullopt;
      if (is_listed != is_inverted) {
        text.remove_prefix(1);
        continue;
      }
    }
    if (text_after_star.empty()) return false;
    text_after_star.remove_prefix(1);
    text = text_after_star;
    pattern = pattern_after_star;
  }
  return true;
}

using ByteSet = std::bitset<kByteValues>;

ByteSet take_bytes_of_element(std::string_view& pattern) {
  ByteSet bytes;
  const bool is_inverted =
      take_glob_element(pattern, [&bytes](unsigned low, unsigned high, std::int64_t /*steps*/) {
        bytes |= ~ByteSet() >> (kByteValues - 1 - (high - low)) << low;
        return true;
      });
  return is_inverted ? ~bytes : bytes;
}

}  // namespace

std::string long_pattern_error(std::string_view pattern) {
  return "ERR pattern is too long: " + std::to_string(pattern.size()) + " bytes, at most " +
         std::to_string(kPatternBytesMax) + "; use a shorter one, and filter the result";
}

bool Glob::matches(std::string_view text) {
  const std::int64_t steps_max = may_use_automaton_ ? 256 + 4 * std::ssize(text) : INT64_MAX;
  std::int64_t steps_left = steps_max;
  const std::optional<bool> result = match_by_trying(pattern_, text, steps_left);
  count_work(kGlobStepWork * static_cast<std::uint64_t>(steps_max - steps_left));
  return result ? *result : run_automaton(text);
}

/// An element is first marked only in the rows at which a run of its bytes begins or ends, so that
/// a question mark or a range costs no more than a letter.
void Glob::build_automaton() {
  row_words_ = pattern_.size() / 64 + 1;
  rows_.resize((kByteValues + 2) * row_words_);
  count_work(4 * kGlobStepWork * pattern_.size() + kGlobWordWork * rows_.size());
  const auto flip = [this](std::size_t row) {
    rows_[row * row_words_ + elements_ / 64] ^= std::uint64_t{1} << elements_ % 64;
  };
  for (std::string_view rest = pattern_; !rest.empty();) {
    if (rest[0] == '*') {
      rest.remove_prefix(std::min(rest.find_first_not_of('*'), rest.size()));
      flip(kByteValues);
      continue;
    }
    const ByteSet bytes = take_bytes_of_element(rest);
    const ByteSet edges = bytes ^ bytes << 1U;
    for (std::size_t first = 0; first < kByteValues; first += 64) {
      std::uint64_t word = (edges >> first & ByteSet(UINT64_MAX)).to_ullong();
      for (; word != 0; word &= word - 1) flip(first + std::countr_zero(word));
    }
    ++elements_;
  }
  for (std::size_t i = row_words_; i < kByteValues * row_words_; ++i) {
    rows_[i] ^= rows_[i - row_words_];
  }
}

/// This is the shift-and algorithm, in which a star keeps its state alive.
bool Glob::run_automaton(std::string_view text) {
  if (rows_.empty()) build_automaton();
  if (elements_ > text.size()) return false;
  const std::size_t words = elements_ / 64 + 1;
  count_work(kGlobWordWork * (words + 1) * text.size());
  const auto row = [&](std::size_t i) { return std::span(rows_).subspan(i * row_words_, words); };
  const std::span<const std::uint64_t> stars = row(kByteValues);
  const std::span<std::uint64_t> states = row(kByteValues + 1);
  std::ranges::fill(states, 0);
  states[0] = 1;
  for (const char byte : text) {
    const std::span<const std::uint64_t> matching = row(static_cast<unsigned char>(byte));
    std::uint64_t carry = 0;
    for (std::size_t i = 0; i < words; ++i) {
      const std::uint64_t advancing = states[i] & matching[i];
      states[i] = (states[i] & stars[i]) | advancing << 1U | carry;
      carry = advancing >> 63U;
    }
  }
  return (states.back() >> elements_ % 64 & 1U) != 0;
}

}  // namespace annulus::statemachine::kv
