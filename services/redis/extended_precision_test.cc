#include "services/redis/extended_precision.h"

#include <gtest/gtest.h>

#include <array>
#include <cerrno>
#include <cmath>
#include <random>
#include <string>

namespace annulus::statemachine::kv::redis {
namespace {

/// What a command can see of a parsed number.
struct ParsedNumber {
  long double value;
  std::ptrdiff_t bytes;
  bool is_out_of_range;

  bool operator==(const ParsedNumber&) const = default;
};

ParsedNumber parse_with(decltype(parse_extended)* parse, const std::string& text) {
  static const auto kLocale = newlocale(LC_ALL_MASK, "C", nullptr);
  char* end = nullptr;
  errno = 0;
  const long double value = parse(text.c_str(), &end, kLocale);
  return {value, end - text.c_str(), errno == ERANGE && (value == 0 || std::isinf(value))};
}

ParsedNumber parse_emulated(const std::string& text) {
  return parse_with(emulated_extended::parse, text);
}

TEST(ExtendedPrecision, TextIsRoundedOnceTo64Bits) {
  EXPECT_EQ(parse_emulated("0.1").value, 0xc.ccccccccccccccdp-7L);
  EXPECT_EQ(parse_emulated("18446744073709551617").value, 0x1p64L);
  // Rounding to 113 bits first would make a tie of this, which would then be rounded down.
  EXPECT_EQ(parse_emulated("18446744073709551617." + std::string(30, '0') + "1").value,
            0x1p64L + 2);
}

TEST(ExtendedPrecision, ResultsAreRoundedOnceTo64Bits) {
  EXPECT_EQ(emulated_extended::add(0x1p64L, 1), 0x1p64L);
  EXPECT_EQ(emulated_extended::add(0x1p64L, 1 + 0x1p-63L), 0x1p64L + 2);
  EXPECT_EQ(emulated_extended::multiply(parse_emulated("0.1").value, 1'000), 100);
}

TEST(ExtendedPrecision, TheRangeIsThatOfThe80BitFormat) {
  constexpr long double kLargest = 0xf.fffffffffffffffp16380L;
  EXPECT_EQ(parse_emulated("0x1p-16445"), (ParsedNumber{0x1p-16445L, 10, false}));
  EXPECT_EQ(parse_emulated("0x3p-16446"), (ParsedNumber{0x2p-16445L, 10, false}));
  EXPECT_EQ(parse_emulated("0x1p-16446"), (ParsedNumber{0, 10, true}));
  EXPECT_EQ(parse_emulated("0xf.fffffffffffffff7p16380"), (ParsedNumber{kLargest, 26, false}));
  EXPECT_EQ(parse_emulated("0xf.fffffffffffffff8p16380"), (ParsedNumber{HUGE_VALL, 26, true}));
  EXPECT_EQ(emulated_extended::add(kLargest, 0x1p16318L), kLargest);
  EXPECT_EQ(emulated_extended::add(kLargest, 0x1p16319L), HUGE_VALL);
}

TEST(ExtendedPrecision, OnlyTheNotationsOfTheCLibraryAreRead) {
  EXPECT_EQ(parse_emulated("0b11"), (ParsedNumber{0, 1, false}));
  EXPECT_EQ(parse_emulated("2@3"), (ParsedNumber{2, 1, false}));
  EXPECT_EQ(parse_emulated("010"), (ParsedNumber{10, 3, false}));
  EXPECT_EQ(parse_emulated("-0X.8P+2"), (ParsedNumber{-2, 8, false}));
  EXPECT_EQ(parse_emulated("-Infinity"), (ParsedNumber{-HUGE_VALL, 9, false}));
}

#if defined(__x86_64__)
TEST(ExtendedPrecision, TheEmulationAgreesWithTheProcessor) {
  std::mt19937_64 random(1);
  const auto draw_text = [&random](int exponent) {
    std::string text = random() % 2 == 0 ? "-0." : ".";
    for (auto digits = 1 + random() % 40; digits > 0; --digits) text += "0123456789"[random() % 10];
    return text + "e" + std::to_string(exponent + static_cast<int>(random() % 25));
  };
  for (int round = 0; round < 4'000; ++round) {
    const int exponent = std::array{-4'960, -20, 0, 4'915}[round % 4];
    const std::string text = draw_text(exponent);
    const ParsedNumber parsed = parse_with(strtold_l, text);
    ASSERT_EQ(parse_emulated(text), parsed) << text;
    const long double other = parse_with(strtold_l, draw_text(exponent)).value;
    if (parsed.is_out_of_range) continue;
    ASSERT_EQ(emulated_extended::add(parsed.value, other), parsed.value + other) << text;
    ASSERT_EQ(emulated_extended::multiply(parsed.value, 1'000), parsed.value * 1'000) << text;
  }
}
#endif

}  // namespace
}  // namespace annulus::statemachine::kv::redis
