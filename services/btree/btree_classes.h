// Key classes of the B-tree service: fixed ranges of keys, the same everywhere and for ever, for
// segments say which one they are of. Workers share the service out by class, so classes are as
// wide as makes what people store fall into many: see class_bits().
#pragma once

#include <array>
#include <bit>
#include <cstdint>

namespace annulus::statemachine::btree {

constexpr std::uint64_t kLastKey = ~std::uint64_t{0};

/// The octave [2^n, 2^(n+1)) has 2^class_bits(n) classes of equal width. Every class that ever held
/// a key takes a segment, so there are no more than serve:
///  - Of ids that count up from 1, no class holds more than a 32nd, once there are a thousand.
///  - Times since 1970 lie in octaves 30, 40, 50 and 60 (in s, ms, us and ns) from 2006 to 2038. A
///    class holds some 25 days of them.
///  - Of keys drawn from all 64 bits, no class holds more than a 64th.
constexpr std::uint32_t class_bits(std::uint32_t octave) {
  return octave >= 30 && octave % 10 == 0 ? 9 : 5;
}

/// All keys below 2^10 are in 32 classes, too.
constexpr std::uint32_t kFirstOctave = 10;

/// Of an octave, or (the first) of the keys below all octaves.
struct ClassRow {
  std::uint32_t first;  // class
  std::uint32_t shift;  // a class is 2^shift keys wide
  std::uint32_t base;   // class of a key: base + (key >> shift), modulo 2^32
};
constexpr std::uint32_t kClassRows = 1 + 64 - kFirstOctave;
constexpr std::array<ClassRow, kClassRows + 1> make_class_rows() {
  std::array<ClassRow, kClassRows + 1> rows{};
  rows[0] = {0, kFirstOctave - 5, 0};
  std::uint32_t next = 32;
  for (std::uint32_t row = 1; row < kClassRows; ++row) {
    const std::uint32_t octave = kFirstOctave + row - 1;
    const std::uint32_t bits = class_bits(octave);
    rows[row] = {next, octave - bits, next - (1u << bits)};
    next += 1u << bits;
  }
  rows[kClassRows].first = next;
  return rows;
}
constexpr std::array<ClassRow, kClassRows + 1> kRowsOfClasses = make_class_rows();
constexpr std::uint32_t kKeyClasses = kRowsOfClasses[kClassRows].first;

constexpr std::uint32_t class_of(std::uint64_t key) {
  const ClassRow& row =
      kRowsOfClasses[static_cast<std::uint32_t>(std::bit_width(key >> kFirstOctave))];
  return row.base + static_cast<std::uint32_t>(key >> row.shift);
}
constexpr std::uint64_t class_first(std::uint32_t key_class) {
  std::uint32_t row = kClassRows - 1;
  while (kRowsOfClasses[row].first > key_class) --row;
  return std::uint64_t{key_class - kRowsOfClasses[row].base} << kRowsOfClasses[row].shift;
}
constexpr std::uint64_t class_last(std::uint32_t key_class) {
  return key_class + 1 == kKeyClasses ? kLastKey : class_first(key_class + 1) - 1;
}
static_assert(class_of(0) == 0 && class_of(kLastKey) == kKeyClasses - 1);
static_assert(class_of(class_first(700)) == 700 && class_of(class_last(700)) == 700);

}  // namespace annulus::statemachine::btree
