#include "statemachine/services/kv/redis/lua/sha1.h"

#include <bit>
#include <cstdint>

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::size_t kSha1BlockBytes = 64;

void add_block(std::array<std::uint32_t, 5>& sum, const char* text) {
  const auto* const block = reinterpret_cast<const unsigned char*>(text);
  std::array<std::uint32_t, 80> words;
  for (std::size_t i = 0; i < 16; ++i) {
    words[i] = std::uint32_t{block[4 * i]} << 24 | std::uint32_t{block[4 * i + 1]} << 16 |
               std::uint32_t{block[4 * i + 2]} << 8 | block[4 * i + 3];
  }
  for (std::size_t i = 16; i < 80; ++i) {
    words[i] = std::rotl(words[i - 3] ^ words[i - 8] ^ words[i - 14] ^ words[i - 16], 1);
  }
  auto [a, b, c, d, e] = sum;
  for (std::size_t i = 0; i < 80; ++i) {
    const std::uint32_t mixed = i < 20   ? ((b & c) | (~b & d)) + 0x5a827999
                                : i < 40 ? (b ^ c ^ d) + 0x6ed9eba1
                                : i < 60 ? ((b & c) | (b & d) | (c & d)) + 0x8f1bbcdc
                                         : (b ^ c ^ d) + 0xca62c1d6;
    const std::uint32_t next = std::rotl(a, 5) + mixed + e + words[i];
    e = d;
    d = c;
    c = std::rotl(b, 30);
    b = a;
    a = next;
  }
  sum = {sum[0] + a, sum[1] + b, sum[2] + c, sum[3] + d, sum[4] + e};
}

}  // namespace

Digest sha1(std::string_view bytes) {
  std::array<std::uint32_t, 5> sum = {0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0};
  const std::uint64_t bits = std::uint64_t{bytes.size()} * 8;
  for (; bytes.size() >= kSha1BlockBytes; bytes.remove_prefix(kSha1BlockBytes)) {
    add_block(sum, bytes.data());
  }
  std::array<char, 2 * kSha1BlockBytes> tail{};
  tail[bytes.copy(tail.data(), bytes.size())] = '\x80';
  const std::size_t end =
      bytes.size() + sizeof(bits) < kSha1BlockBytes ? kSha1BlockBytes : tail.size();
  for (std::size_t i = 0; i < sizeof(bits); ++i)
    tail[end - 1 - i] = static_cast<char>(bits >> (8 * i));
  for (std::size_t at = 0; at < end; at += kSha1BlockBytes) add_block(sum, &tail[at]);
  Digest digest;
  for (std::size_t i = 0; i < digest.digits.size(); ++i) {
    digest.digits[i] = "0123456789abcdef"[sum[i / 8] >> (28 - 4 * (i % 8)) & 0xfU];
  }
  return digest;
}

}  // namespace annulus::statemachine::kv::redis::lua
