#include "services/rdb/crc64.h"

#include <array>

#include "dataplane/wire_int.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// Table n has the checksum of each byte when n zeros follow it.
constexpr auto kCrcTables = [] {
  constexpr std::uint64_t kPolynomial = 0x95ac9329ac4bc9b5;
  std::array<std::array<std::uint64_t, 256>, 8> tables{};
  for (std::size_t byte = 0; byte < 256; ++byte) {
    std::uint64_t crc = byte;
    for (auto& table : tables) {
      for (int bit = 0; bit < 8; ++bit) crc = crc >> 1U ^ ((crc & 1U) != 0 ? kPolynomial : 0);
      table[byte] = crc;
    }
  }
  return tables;
}();

}  // namespace

std::uint64_t crc64(std::string_view bytes, std::uint64_t before) {
  count_bytes(bytes.size());
  std::uint64_t crc = before;
  for (; bytes.size() >= 8; bytes.remove_prefix(8)) {
    const std::uint64_t word = crc ^ reinterpret_cast<const u64le*>(bytes.data())->get();
    crc = 0;
#pragma GCC unroll 8  // GCC leaves the loop at -O2, and an import then spends half its time here.
    for (std::size_t i = 0; i < 8; ++i) crc ^= kCrcTables[7 - i][word >> (8 * i) & 0xffU];
  }
  for (const char byte : bytes) {
    crc = kCrcTables[0][(crc ^ static_cast<std::uint8_t>(byte)) & 0xffU] ^ crc >> 8U;
  }
  return crc;
}

}  // namespace annulus::statemachine::kv::redis::rdb
