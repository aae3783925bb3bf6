// Which keys a connection's unanswered reads touch. A read that one replica is slow to answer may
// be answered by another, as of then; so what the same connection writes to these keys afterwards
// is not to be ordered before, or the read would see it.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "dataplane/hash.h"

namespace annulus::proxy {

/// Now and then it takes a key for another one, which costs a wait. Until clear().
class ReadMarks {
 public:
  void add(std::string_view key) {
    const std::uint32_t bit = bit_of(key);
    words_[bit / 64] |= std::uint64_t{1} << (bit % 64);
    any_ = true;
  }
  void add_all() { any_ = all_ = true; }
  bool any() const { return any_; }
  bool has(std::string_view key) const {
    const std::uint32_t bit = bit_of(key);
    return all_ || (words_[bit / 64] >> (bit % 64) & 1) != 0;
  }
  void clear() {
    if (any_) *this = {};
  }

 private:
  static constexpr std::uint32_t kBits = 4'096;
  static std::uint32_t bit_of(std::string_view key) {
    return static_cast<std::uint32_t>(dataplane::hash_bytes(std::as_bytes(std::span{key})) % kBits);
  }

  std::array<std::uint64_t, kBits / 64> words_{};
  bool any_ = false;
  bool all_ = false;
};

}  // namespace annulus::proxy
