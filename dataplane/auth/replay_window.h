// Accepts each packet number of one sender at most once, in any order within a window.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

namespace annulus::dataplane::auth {

class ReplayWindow {
 public:
  /// A number that is at least this far behind the highest one may be refused although it is new.
  static constexpr std::uint64_t kSpan = 4'032;

  /// Numbers below `first` are refused.
  explicit ReplayWindow(std::uint64_t first = 0) : first_(first), top_word_(first / 64) {}

  /// Whether the number was used before its sender was admitted.
  bool is_before_first(std::uint64_t number) const { return number < first_; }

  bool accept(std::uint64_t number) {
    const std::uint64_t word = number / 64;
    if (number < first_ || word + kWords <= top_word_) return false;
    if (word > top_word_) {
      for (std::uint64_t i = std::min(word - top_word_, kWords); i-- != 0;) {
        seen_[(word - i) % kWords] = 0;
      }
      top_word_ = word;
    }
    const std::uint64_t bit = std::uint64_t{1} << number % 64;
    if ((seen_[word % kWords] & bit) != 0) return false;
    seen_[word % kWords] |= bit;
    return true;
  }

 private:
  static constexpr std::uint64_t kWords = kSpan / 64 + 1;

  std::uint64_t first_;
  std::uint64_t top_word_;
  std::array<std::uint64_t, kWords> seen_{};  // A ring of bits that ends with top_word_.
};

}  // namespace annulus::dataplane::auth
