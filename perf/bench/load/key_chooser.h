// Chooses the record of a generated command, uniformly or by a Zipf distribution. The same seed
// gives the same sequence.
#pragma once

#include <cmath>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::bench {

/// SplitMix64 (Steele et al., OOPSLA 2014): fast, and good enough for load.
class Random {
 public:
  explicit Random(std::uint64_t seed) : state_(seed) {}
  std::uint64_t next() { return mix(state_ += 0x9e3779b97f4a7c15ull); }
  /// Uniform in [0, bound).
  std::uint64_t below(std::uint64_t bound) {
    __extension__ using Wide = unsigned __int128;
    return static_cast<std::uint64_t>(Wide{next()} * bound >> 64);
  }
  /// Uniform in [0, 1).
  double unit() { return static_cast<double>(next() >> 11) * 0x1.0p-53; }
  /// Exponential with a mean of 1, as the gaps between Poisson arrivals are.
  double exponential() { return -std::log1p(-unit()); }
  static std::uint64_t mix(std::uint64_t z) {
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
    return z ^ (z >> 31);
  }

 private:
  std::uint64_t state_;
};

/// Ranks 0..n-1 with probability proportional to 1/(rank+1)^theta (Gray et al., SIGMOD 1994).
class Zipfian {
 public:
  static constexpr double kTheta = 0.99;
  explicit Zipfian(std::uint64_t n);
  std::uint64_t next(Random& random) const;

 private:
  std::uint64_t n_;
  double zeta_ = 0;
  double zeta2_;
  double eta_;
};

/// A numbered key is a prefix and this many decimal digits.
constexpr std::size_t kKeyDigits = 8;
constexpr std::uint32_t kNumberedKeysMax = 100'000'000;
/// Replaces the last kKeyDigits characters of `key`.
inline void set_key_number(std::uint64_t number, std::span<char> key) {
  for (std::size_t i = 1; i <= kKeyDigits; ++i, number /= 10) {
    key[key.size() - i] = static_cast<char>('0' + number % 10);
  }
}
inline std::string numbered_key(std::string_view prefix, std::uint64_t number) {
  std::string key(prefix);
  key.resize(key.size() + kKeyDigits);
  set_key_number(number, key);
  return key;
}

/// What a pass over all keys does with each.
enum class Sweep : std::uint8_t { kWrite, kRead, kRemove };

/// Chooses uniformly among records that are known to exist: a new one counts once its insert is
/// acknowledged, and all before it are.
class KeyChooser {
 public:
  /// `inserts_max`: how far inserts may run ahead of the oldest unacknowledged one.
  KeyChooser(std::uint64_t records, std::uint64_t seed, std::uint32_t inserts_max);
  /// An existing record.
  std::uint64_t next() { return random_.below(records_); }
  bool can_insert() const { return inserted_ - records_ < acknowledged_.size(); }
  /// A new record: the next number. Requires can_insert().
  std::uint64_t insert() { return inserted_++; }
  std::uint64_t inserted() const { return inserted_; }
  /// The record of an insert is there.
  void acknowledge(std::uint64_t record);
  std::uint64_t records() const { return records_; }
  Random& random() { return random_; }

 private:
  std::uint64_t records_;           // all below exist
  std::uint64_t inserted_;          // numbers given out
  std::vector<bool> acknowledged_;  // those from records_ on, a ring
  Random random_;
};

}  // namespace annulus::bench
