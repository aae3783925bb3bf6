// A HyperLogLog, which estimates how many different elements it has seen. It is stored as a string
// in Redis's format and uses Redis's hash, so that either server can continue the other's counters.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::statemachine::kv::redis {

/// The string begins with "HYLL", a byte that is 1 for the sparse form and 0 for the dense one,
/// three unused bytes, and eight for a cached estimate, which this class marks as stale and never
/// reads. The dense form has 16,384 registers of six bits each, with the lowest bit first. The
/// sparse form has runs of equal registers, whose values and lengths are stored minus one:
///
///   00llllll            up to 64 zeros
///   01llllll llllllll   up to 16,384 zeros
///   1vvvvvll            up to 4 registers with a value of up to 32
class HyperLogLog {
 public:
  static constexpr std::size_t kHeadBytes = 16;
  static constexpr std::uint32_t kRegisters = 16'384;
  static constexpr std::size_t kDenseBytes = kHeadBytes + kRegisters * 6 / 8;
  /// No longer string is valid.
  static constexpr std::size_t kValidBytesMax = kHeadBytes + std::size_t{2} * kRegisters;

  /// Whether a string is meant to be a HyperLogLog. It may be corrupt even so.
  static bool is_recognized(std::string_view text);
  /// `text` is recognized. Returns nothing if it is corrupt.
  static std::optional<HyperLogLog> decode(std::string text);
  /// The result has at most kDenseBytes bytes, and is valid until the next call.
  std::string_view encode();

  /// Returns true if a register has changed.
  bool add(std::string_view element);
  void merge(const HyperLogLog& other);
  std::uint64_t estimate() const;

 private:
  struct Register {
    std::uint16_t index;
    std::uint8_t value;
  };

  bool raise(std::uint32_t index, std::uint8_t value);
  std::uint8_t dense_register(std::uint32_t index) const;
  void set_dense_register(std::uint32_t index, std::uint8_t value);
  void make_dense();
  void encode_sparse();

  bool is_dense_ = false;
  std::string text_;              // It is kept up to date only in the dense form.
  std::vector<Register> sparse_;  // the registers that are not zero, by index
};

}  // namespace annulus::statemachine::kv::redis
