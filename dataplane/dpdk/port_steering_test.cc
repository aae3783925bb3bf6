#include "dataplane/dpdk/port_steering.h"

#include <gtest/gtest.h>

#include <array>
#include <random>

namespace annulus::dataplane {
namespace {

/// The hash of Microsoft's specification of receive-side scaling.
std::uint32_t toeplitz(std::span<const std::uint8_t> key, std::span<const std::uint8_t> input) {
  const auto bit_of = [](std::span<const std::uint8_t> bytes, std::size_t bit) {
    return (bytes[bit / 8] >> (7 - bit % 8)) & 1;
  };
  std::uint32_t hash = 0;
  for (std::size_t i = 0; i < 8 * input.size(); ++i) {
    for (std::size_t j = 0; j < 32; ++j) {
      hash ^= static_cast<std::uint32_t>(bit_of(input, i) & bit_of(key, i + j)) << (31 - j);
    }
  }
  return hash;
}

TEST(PortSteering, TheTestsHashIsThatOfTheSpecification) {
  constexpr std::array<std::uint8_t, 16> kKey = {0x6d, 0x5a, 0x56, 0xda, 0x25, 0x5b, 0x0e, 0xc2,
                                                 0x41, 0x67, 0x25, 0x3d, 0x43, 0xa3, 0x8f, 0xb0};
  // From 66.9.149.187:2794 to 161.142.100.80:1766.
  constexpr std::array<std::uint8_t, 12> kInput = {66,  9,  149, 187, 161, 142,
                                                   100, 80, 10,  234, 6,   230};
  EXPECT_EQ(toeplitz(kKey, kInput), 0x51ccc178U);
}

TEST(PortSteering, TheDestinationPortAloneChoosesTheQueue) {
  constexpr std::array<std::uint16_t, 5> kPorts = {4'000, 4'001, 4'002, 4'003, 65'535};
  constexpr std::uint16_t kGroupPort = 4'100;
  std::mt19937 random(1);
  for (const std::uint32_t entries : {32U, 64U, 128U, 512U, 2'048U}) {
    const std::vector<std::uint8_t> key = steering_key(40, entries);
    const std::vector<std::uint16_t> table = steering_table(kPorts, 3, entries);
    const auto queue_of = [&](std::uint16_t port) {
      std::array<std::uint8_t, 12> input{};
      for (std::uint8_t& byte : input) byte = static_cast<std::uint8_t>(random());
      input[10] = static_cast<std::uint8_t>(port >> 8U);
      input[11] = static_cast<std::uint8_t>(port);
      return table[toeplitz(key, input) % entries];
    };
    for (std::size_t i = 0; i < 100; ++i) {
      EXPECT_EQ(queue_of(kPorts[i % kPorts.size()]), i % kPorts.size() % 3) << entries;
      EXPECT_EQ(queue_of(kGroupPort), 0) << entries;
    }
  }
}

}  // namespace
}  // namespace annulus::dataplane
