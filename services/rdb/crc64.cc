#include "services/rdb/crc64.h"

#include <array>

#if defined(__x86_64__)
#include <wmmintrin.h>
#endif

#include "dataplane/wire_int.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// Multiplies by a power of x, modulo the polynomial. The highest bit stands for x^0.
constexpr std::uint64_t times_power_of_x(std::uint64_t value, int exponent) {
  constexpr std::uint64_t kPolynomial = 0x95ac9329ac4bc9b5;
  for (; exponent > 0; --exponent) value = value >> 1U ^ ((value & 1U) != 0 ? kPolynomial : 0);
  return value;
}

/// Table n has the checksum of each byte when n zeros follow it.
constexpr auto kCrcTables = [] {
  std::array<std::array<std::uint64_t, 256>, 8> tables{};
  for (std::size_t byte = 0; byte < 256; ++byte) {
    std::uint64_t crc = byte;
    for (auto& table : tables) table[byte] = crc = times_power_of_x(crc, 8);
  }
  return tables;
}();

std::uint64_t crc_by_tables(std::string_view bytes, std::uint64_t crc) {
  for (; bytes.size() >= 8; bytes.remove_prefix(8)) {
    const std::uint64_t word = crc ^ reinterpret_cast<const u64le*>(bytes.data())->get();
    crc = 0;
#pragma GCC unroll 8  // GCC leaves the loop at -O2, which takes twice as long.
    for (std::size_t i = 0; i < 8; ++i) crc ^= kCrcTables[7 - i][word >> (8 * i) & 0xffU];
  }
  for (const char byte : bytes) {
    crc = kCrcTables[0][(crc ^ static_cast<std::uint8_t>(byte)) & 0xffU] ^ crc >> 8U;
  }
  return crc;
}

#if defined(__x86_64__)

constexpr std::size_t kFoldedBytes = sizeof(__m128i);
/// So many blocks are folded side by side, which hides the latency of the multiplication.
constexpr std::size_t kFoldingLanes = 4;

__m128i take_block(std::string_view& bytes) {
  const __m128i block = _mm_loadu_si128(reinterpret_cast<const __m128i*>(bytes.data()));
  bytes.remove_prefix(kFoldedBytes);
  return block;
}

/// Returns a block that adds the same to the checksum if it lies `kBlocks` further on. The product
/// of two reflected numbers is one bit too low, for which the exponents make up.
template <int kBlocks>
[[gnu::target("pclmul")]] __m128i fold_block(__m128i block) {
  constexpr std::uint64_t kOne = std::uint64_t{1} << 63U;
  constexpr auto kForFirst = static_cast<std::int64_t>(times_power_of_x(kOne, 128 * kBlocks + 63));
  constexpr auto kForSecond = static_cast<std::int64_t>(times_power_of_x(kOne, 128 * kBlocks - 1));
  const __m128i factors = _mm_set_epi64x(kForSecond, kForFirst);
  return _mm_clmulepi64_si128(block, factors, 0x00) ^ _mm_clmulepi64_si128(block, factors, 0x11);
}

/// Takes all whole blocks off `bytes`, which has at least one for each lane.
[[gnu::target("pclmul")]] std::uint64_t crc_by_folding(std::string_view& bytes, std::uint64_t crc) {
  std::string_view rest = bytes;
  __m128i first = take_block(rest) ^ _mm_set_epi64x(0, static_cast<std::int64_t>(crc));
  __m128i second = take_block(rest);
  __m128i third = take_block(rest);
  __m128i fourth = take_block(rest);
  while (rest.size() >= kFoldingLanes * kFoldedBytes) {
    first = fold_block<kFoldingLanes>(first) ^ take_block(rest);
    second = fold_block<kFoldingLanes>(second) ^ take_block(rest);
    third = fold_block<kFoldingLanes>(third) ^ take_block(rest);
    fourth = fold_block<kFoldingLanes>(fourth) ^ take_block(rest);
  }
  __m128i all = fold_block<3>(first) ^ fold_block<2>(second) ^ fold_block<1>(third) ^ fourth;
  while (rest.size() >= kFoldedBytes) all = fold_block<1>(all) ^ take_block(rest);
  bytes = rest;
  return crc_by_tables({reinterpret_cast<const char*>(&all), kFoldedBytes}, 0);
}

#endif

}  // namespace

std::uint64_t crc64(std::string_view bytes, std::uint64_t before) {
  count_bytes(bytes.size());
#if defined(__x86_64__)
  if (bytes.size() >= kFoldingLanes * kFoldedBytes && __builtin_cpu_supports("pclmul")) {
    before = crc_by_folding(bytes, before);
  }
#endif
  return crc_by_tables(bytes, before);
}

}  // namespace annulus::statemachine::kv::redis::rdb
