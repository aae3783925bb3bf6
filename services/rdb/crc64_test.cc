#include "services/rdb/crc64.h"

#include <gtest/gtest.h>

#include <random>
#include <string>

namespace annulus::statemachine::kv::redis::rdb {
namespace {

TEST(Crc64, ALongTextHasTheChecksumOfItsBytesInTurn) {
  EXPECT_EQ(crc64("123456789"), 0xe9c6d914c4b8d9ca);
  std::mt19937_64 random(1);
  std::string text;
  constexpr std::uint64_t kBefore = 0x0123456789abcdef;
  for (std::uint64_t expected = kBefore; text.size() < 600;) {
    text += static_cast<char>(random());
    expected = crc64({&text.back(), 1}, expected);
    ASSERT_EQ(crc64(text, kBefore), expected) << text.size();
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis::rdb
