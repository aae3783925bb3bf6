// Digest of what commands read and write: the conflict bitmap of the papers. Two that have no bit
// in common belong to commands that do not conflict; the reverse is not true.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

class ConflictBitmap {
 public:
  /// Two batches of 50 commands with random keys meet by chance once in 26 times.
  static constexpr std::uint32_t kBits = 1u << 16;

  /// Each of the `classes` has its own stretch of bits (or neighbours share one): a command for a
  /// single position sets one of them, chosen by hash, and one for more sets all of all its
  /// classes. So a range meets what lies in it.
  void add(const KeyClasses& touched, const Footprint& footprint, std::uint32_t classes) {
    const auto accesses = footprint.accesses();
    const std::uint32_t begin = first_bit(touched.first, classes);
    const std::uint32_t end = std::max(first_bit(touched.last + std::uint64_t{1}, classes),
                                       first_bit(touched.last, classes) + 1);
    if (accesses.size() != 1 || accesses[0].first != accesses[0].last) return set(begin, end);
    constexpr std::uint64_t kOdd = 0x9e3779b97f4a7c15ull;
    const std::uint64_t hash = accesses[0].first * kOdd >> 32;
    const auto bit = begin + static_cast<std::uint32_t>(hash * (end - begin) >> 32);
    words_[bit / 64] |= std::uint64_t{1} << bit % 64;
  }
  void set_all() { words_.fill(~std::uint64_t{0}); }
  void clear() { words_.fill(0); }

  ConflictBitmap& operator|=(const ConflictBitmap& other) {
    for (std::uint32_t i = 0; i < kWords; ++i) words_[i] |= other.words_[i];
    return *this;
  }
  bool meets(const ConflictBitmap& other) const {
    // Without a branch for each word, so that several are compared at a time.
    for (std::uint32_t begin = 0; begin < kWords; begin += kStride) {
      std::uint64_t common = 0;
      for (std::uint32_t i = begin; i < begin + kStride; ++i) common |= words_[i] & other.words_[i];
      if (common != 0) return true;
    }
    return false;
  }

 private:
  static constexpr std::uint32_t kWords = kBits / 64;
  static constexpr std::uint32_t kStride = 64;

  static std::uint32_t first_bit(std::uint64_t key_class, std::uint32_t classes) {
    return static_cast<std::uint32_t>(key_class * kBits / classes);
  }
  void set(std::uint32_t begin, std::uint32_t end) {
    for (std::uint32_t bit = begin; bit < end;) {
      if (bit % 64 == 0 && end - bit >= 64) {
        words_[bit / 64] = ~std::uint64_t{0};
        bit += 64;
      } else {
        words_[bit / 64] |= std::uint64_t{1} << bit % 64;
        ++bit;
      }
    }
  }

  alignas(64) std::array<std::uint64_t, kWords> words_{};
};

}  // namespace annulus::statemachine
