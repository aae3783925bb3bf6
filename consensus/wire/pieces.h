// Cuts a long byte string into pieces, and joins pieces that arrive in any order. The fragments of
// values and replies, the chunks of long replies and of stored state, and the pieces of long
// commands all use it. Their protocols differ only in how they name a piece and ask for it again.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>

namespace annulus::consensus {

/// `count` is at most 64.
constexpr std::uint64_t lowest_bits(std::uint32_t count) {
  return count == 64 ? ~std::uint64_t{0} : (std::uint64_t{1} << count) - 1;
}

/// A string of `bytes`, cut so that every piece but the last has `piece_bytes`, which is not 0.
struct Pieces {
  std::uint32_t bytes = 0;
  std::uint32_t piece_bytes = 1;

  std::uint32_t count() const { return bytes == 0 ? 0 : (bytes - 1) / piece_bytes + 1; }
  /// The following need an index below count().
  std::uint32_t offset(std::uint32_t index) const { return index * piece_bytes; }
  std::uint32_t size(std::uint32_t index) const {
    return std::min(piece_bytes, bytes - offset(index));
  }
  std::span<const std::byte> piece(const std::byte* whole, std::uint32_t index) const {
    return {whole + offset(index), size(index)};
  }
};

/// Tracks which pieces have arrived, and copies them into the caller's buffer. It takes pieces
/// within a window that begins at the first missing one, so the string may have any length.
template <std::uint32_t kWindow = 64>
class PieceJoiner {
 public:
  PieceJoiner() = default;
  PieceJoiner(std::uint32_t count, std::uint32_t piece_bytes)
      : count_(count), piece_bytes_(piece_bytes) {}

  std::uint32_t count() const { return count_; }
  bool is_cut_as(std::uint32_t count, std::uint32_t piece_bytes) const {
    return count == count_ && piece_bytes == piece_bytes_;
  }
  std::uint32_t first_missing() const { return first_missing_; }
  bool complete() const { return first_missing_ == count_; }
  /// False for a duplicate, and for an index beyond the window or the string.
  bool awaits(std::uint32_t index) const {
    return index < count_ && index - first_missing_ < kWindow &&
           (arrived_[word(index)] & bit(index)) == 0;
  }
  /// Bit i says that piece `base + i` is missing. `base` is at most 63 below first_missing().
  std::uint64_t missing(std::uint32_t base = 0) const {
    static_assert(kWindow == 64);
    if (complete()) return 0;
    const std::uint64_t arrived = std::rotr(arrived_[0], static_cast<int>(first_missing_ % 64));
    return (lowest_bits(std::min(count_ - first_missing_, 64U)) & ~arrived)
           << (first_missing_ - base);
  }

  /// Takes a piece that it awaits. The caller has checked its size.
  void add(std::uint32_t index, std::span<const std::byte> piece, std::byte* whole) {
    std::memcpy(whole + std::size_t{index} * piece_bytes_, piece.data(), piece.size());
    arrived_[word(index)] |= bit(index);
    for (std::uint32_t& first = first_missing_; (arrived_[word(first)] & bit(first)) != 0;
         ++first) {
      arrived_[word(first)] &= ~bit(first);
    }
  }
  /// Awaits no more pieces, because the caller has the string from elsewhere or has given it up.
  void finish() { first_missing_ = count_; }

 private:
  static std::uint32_t word(std::uint32_t index) { return index % kWindow / 64; }
  static std::uint64_t bit(std::uint32_t index) { return std::uint64_t{1} << index % 64; }

  std::array<std::uint64_t, kWindow / 64> arrived_{};  // by index, modulo the window
  std::uint32_t count_ = 0;
  std::uint32_t piece_bytes_ = 0;
  std::uint32_t first_missing_ = 0;
};

}  // namespace annulus::consensus
