// Makes a device's receive-side scaling (RSS) choose the queue by the UDP destination port, so that
// each role finds its frames in a queue of its own. Many more drivers have RSS than flow rules.
//
// Each set bit of a Toeplitz key adds a shifted copy of the input to the hash. With a single bit in
// the right place, the hash is the low bits of the destination port in reverse, whatever the
// addresses and the source port are. The redirection table then maps these to queues.
#pragma once

#include <bit>
#include <cstdint>
#include <span>
#include <vector>

namespace annulus::dataplane {

/// Whether a device with a key and a redirection table of these sizes can be steered.
constexpr bool can_steer(std::uint32_t key_bytes, std::uint32_t table_entries) {
  return key_bytes >= 16 && table_entries >= 32 && std::has_single_bit(table_entries);
}

inline std::vector<std::uint8_t> steering_key(std::uint32_t key_bytes,
                                              std::uint32_t table_entries) {
  // The input is two addresses and two ports, so its bit 95 is the lowest of the destination port.
  // Key bit k takes that to bit k - 95 of the hash, where bit 0 is the highest of 32.
  const int bit = 95 + 32 - std::countr_zero(table_entries);
  std::vector<std::uint8_t> key(key_bytes);
  key[bit / 8] = static_cast<std::uint8_t>(0x80U >> static_cast<unsigned>(bit % 8));
  return key;
}

/// The i-th of `ports` goes to queue i modulo `queues`, and all other ports go to queue 0. Of
/// two ports with the same low bits, the earlier one decides.
inline std::vector<std::uint16_t> steering_table(std::span<const std::uint16_t> ports,
                                                 std::uint16_t queues,
                                                 std::uint32_t table_entries) {
  std::vector<std::uint16_t> table(table_entries);
  for (std::size_t i = ports.size(); i-- != 0;) {
    std::uint32_t entry = 0;
    for (std::uint32_t bit = 1; bit < table_entries; bit <<= 1U) {
      entry = entry << 1U | ((ports[i] & bit) != 0 ? 1U : 0U);
    }
    table[entry] = static_cast<std::uint16_t>(i % queues);
  }
  return table;
}

}  // namespace annulus::dataplane
