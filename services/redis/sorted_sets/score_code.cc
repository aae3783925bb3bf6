#include "services/redis/sorted_sets/score_code.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <cstdint>

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::uint8_t kZeroTag = 0x80;
constexpr std::uint8_t kTinyTag = 0x81;
constexpr std::uint8_t kHugeTag = 0xfa;
/// The biased exponent of a double minus its tag.
constexpr int kExponentOffset = 1'023 - 40 - (kTinyTag + 1);
constexpr unsigned kMantissaBits = 52;

/// Reads the bytes of a code as those of its magnitude.
class MagnitudeBytes {
 public:
  explicit MagnitudeBytes(std::string_view code)
      : code_(code), inversion_(static_cast<std::uint8_t>(code[0]) < kZeroTag ? 0xff : 0) {}

  bool is_negative() const { return inversion_ != 0; }
  std::uint64_t operator[](std::size_t index) const {
    return static_cast<std::uint8_t>(code_[index]) ^ inversion_;
  }

 private:
  std::string_view code_;
  std::uint8_t inversion_;
};

}  // namespace

char* write_score_code(char* to, double score) {
  const std::uint64_t inversion = score < 0 ? 0xff : 0;
  const auto append = [&](std::uint64_t byte) {
    *to++ = static_cast<char>(byte ^ inversion);
    return to;
  };
  if (score == 0) return append(kZeroTag);
  const auto bits = std::bit_cast<std::uint64_t>(std::abs(score));
  const int tag = std::clamp<int>(static_cast<int>(bits >> kMantissaBits) - kExponentOffset,
                                  kTinyTag, kHugeTag);
  append(static_cast<std::uint64_t>(tag));
  if (tag == kTinyTag || tag == kHugeTag) {
    for (int shift = 56; shift >= 0; shift -= 8) append(bits >> shift);
    return to;
  }
  std::uint64_t rest = bits << (64 - kMantissaBits);
  do {
    const std::uint64_t group = rest >> 57U;
    rest <<= 7U;
    append(group << 1U | (rest != 0 ? 1 : 0));
  } while (rest != 0);
  return to;
}

std::size_t score_code_bytes(std::string_view text) {
  const MagnitudeBytes code(text);
  if (code[0] == kZeroTag) return 1;
  if (code[0] == kTinyTag || code[0] == kHugeTag) return kScoreCodeBytesMax;
  std::size_t bytes = 2;
  while ((code[bytes - 1] & 1U) != 0) ++bytes;
  return bytes;
}

double take_score_code(std::string_view& text) {
  const MagnitudeBytes code(text);
  const std::size_t bytes = score_code_bytes(text);
  text.remove_prefix(bytes);
  std::uint64_t bits = 0;
  if (code[0] == kTinyTag || code[0] == kHugeTag) {
    for (std::size_t i = 1; i < bytes; ++i) bits = bits << 8U | code[i];
  } else if (code[0] != kZeroTag) {
    for (std::size_t i = 1; i < bytes; ++i) bits |= code[i] >> 1U << (64 - 7 * i);
    bits = (code[0] + kExponentOffset) << kMantissaBits | bits >> (64 - kMantissaBits);
  }
  const auto magnitude = std::bit_cast<double>(bits);
  return code.is_negative() ? -magnitude : magnitude;
}

}  // namespace annulus::statemachine::kv::redis
