// The commands that treat a string as a row of bits. Bit 0 is the highest of the first byte.
#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <functional>
#include <optional>
#include <string>

#include "services/redis/call.h"
#include "services/redis/families.h"
#include "services/redis/strings/bit_fields.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

bool parse_bit_offset(std::string_view text, std::int64_t& offset) {
  return parse_integer(text, offset) && offset >= 0 && offset < kBitsOfRedis;
}

std::string_view translate_getbit(Translation& t) {
  if (!parse_bit_offset(t[2], t.request.first)) return kBadBitOffset;
  return t.finish(KvOp::kReadBit, NativeShape::kInteger);
}

std::string_view translate_setbit(Translation& t) {
  if (!parse_bit_offset(t[2], t.request.first)) return kBadBitOffset;
  if (!parse_integer(t[3], t.request.last) || t.request.last < 0 || t.request.last > 1) {
    return "ERR bit is not an integer or out of range";
  }
  const auto bytes = static_cast<std::size_t>(t.request.first / 8 + 1);
  if (t.is_too_long(bytes)) return t.value_error(bytes);
  return t.finish(KvOp::kWriteBit, NativeShape::kInteger);
}

std::string_view translate_bitcount(Translation& t) {
  t.request.last = -1;
  if (t.size() > 5 || t.size() == 3) return kSyntaxError;
  if (t.size() > 3 &&
      (!parse_integer(t[2], t.request.first) || !parse_integer(t[3], t.request.last))) {
    return kNotInteger;
  }
  if (t.size() == 5 && !t.is(4, "BIT") && !t.is(4, "BYTE")) return kSyntaxError;
  t.request.flags = t.is(4, "BIT") ? kBits : 0;
  return t.finish(KvOp::kCountBits, NativeShape::kInteger);
}

/// The first bit from `first` to `last` that is `wanted`. The value has these bits.
std::optional<std::uint64_t> find_bit(const KvValue& value, bool wanted, std::uint64_t first,
                                      std::uint64_t last) {
  std::array<std::uint8_t, 16'384> chunk;
  const std::uint8_t unwanted = wanted ? 0 : 0xff;
  const std::uint64_t unwanted_word = wanted ? 0 : UINT64_MAX;
  const std::uint64_t end = last / 8 + 1;
  for (std::uint64_t begin = first / 8; begin < end; begin += chunk.size()) {
    const std::span bytes =
        std::span{chunk}.first(std::min<std::size_t>(chunk.size(), end - begin));
    value.copy(begin, std::as_writable_bytes(bytes));
    for (std::size_t i = 0; i < bytes.size(); ++i) {
      while (i + sizeof(u64le) < bytes.size() &&
             reinterpret_cast<const u64le*>(&bytes[i])->get() == unwanted_word) {
        i += sizeof(u64le);
      }
      auto found = static_cast<std::uint8_t>(bytes[i] ^ unwanted);
      if (begin + i == first / 8) found &= static_cast<std::uint8_t>(0xffU >> first % 8);
      if (found == 0) continue;
      const std::uint64_t bit = (begin + i) * 8 + static_cast<unsigned>(std::countl_zero(found));
      return bit <= last ? std::optional(bit) : std::nullopt;
    }
  }
  return std::nullopt;
}

void bitpos(Call& call) {
  std::int64_t bit = 0;
  if (!call.integer(2, bit)) return;
  if (bit != 0 && bit != 1) return call.error("ERR The bit argument must be 1 or 0.");
  const std::optional<KvType> type = call.keys().type_of(call[1]);
  if (!type) return call.reply().integer(-bit);
  if (*type != KvType::kString) return call.error(kWrongTypeError);
  if (call.size() > 6) return call.error(kSyntaxError);
  std::int64_t first = 0;
  std::int64_t last = -1;
  const bool has_last = call.size() > 4;
  if (call.size() > 3 && !call.integer(3, first)) return;
  if (call.size() == 6 && !call.is(5, "BIT") && !call.is(5, "BYTE")) {
    return call.error(kSyntaxError);
  }
  if (has_last && !call.integer(4, last)) return;
  const KvValue value = call.keys().string(call[1]);
  const std::int64_t unit_bits = call.is(5, "BIT") ? 1 : 8;
  const std::int64_t bits = std::int64_t{value.size()} * 8;
  const std::int64_t units = bits / unit_bits;
  if (first < 0) first = std::max<std::int64_t>(first + units, 0);
  if (last < 0) last = std::max<std::int64_t>(last + units, 0);
  last = std::min(last, units - 1);
  if (first > last) return call.reply().integer(-1);
  const auto found = find_bit(value, bit == 1, static_cast<std::uint64_t>(first * unit_bits),
                              static_cast<std::uint64_t>((last + 1) * unit_bits - 1));
  if (found) return call.reply().count(*found);
  // A range without an end goes on with zeros behind the value.
  call.reply().integer(bit == 0 && !has_last ? bits : -1);
}

/// Replaces the bytes at `to` by what `combine` gives for them and those of `source`.
template <typename Combine>
void combine_bytes(char* to, std::string_view source, const Combine& combine) {
  using Vector = std::uint64_t __attribute__((vector_size(16)));
  std::size_t at = 0;
#pragma GCC unroll 4
  for (; at + sizeof(Vector) <= source.size(); at += sizeof(Vector)) {
    Vector one;
    Vector other;
    std::memcpy(&one, to + at, sizeof(Vector));
    std::memcpy(&other, &source[at], sizeof(Vector));
    one = combine(one, other);
    std::memcpy(to + at, &one, sizeof(Vector));
  }
  for (; at < source.size(); ++at) to[at] = static_cast<char>(combine(to[at], source[at]));
}

/// `bytes` is the size of the longest source. Shorter ones are filled up with zeros.
template <typename Combine>
std::string combine_sources(Call& call, std::size_t bytes, const Combine& combine) {
  std::string result = call.keys().copy_of_string(call[3]);
  std::size_t used = result.size();  // Only zeros follow.
  result.resize(bytes);
  for (const std::string_view key : call.arguments().subspan(4)) {
    const KvValue source = call.keys().string(key);
    char* next = result.data();
    source.for_each_part(0, source.size(), [&](Bytes part) {
      combine_bytes(next, as_text(part), combine);
      next += part.size();
    });
    if (combine(1, 0) != 0) continue;
    if (source.size() < used) std::memset(next, 0, used - source.size());
    used = std::min<std::size_t>(used, source.size());
  }
  return result;
}

void bitop(Call& call) {
  const bool inverts = call.is(1, "NOT");
  if (!inverts && !call.is(1, "AND") && !call.is(1, "OR") && !call.is(1, "XOR")) {
    return call.error(kSyntaxError);
  }
  if (inverts && call.size() != 4) {
    return call.error("ERR BITOP NOT must be called with a single source key.");
  }
  Keyspace& keys = call.keys();
  std::size_t bytes = 0;
  for (const std::string_view key : call.arguments().subspan(3)) {
    if (keys.type_of(key).value_or(KvType::kString) != KvType::kString) {
      return call.error(kWrongTypeError);
    }
    bytes = std::max<std::size_t>(bytes, keys.string(key).size());
  }
  if (bytes == 0) {
    keys.remove(call[2]);
    call.notify(kStringEvents, "set", call[2], EventStyle::kResult);
    return call.reply().integer(0);
  }
  if (!call.reserve(bytes + Call::kNewKeyGrowth)) return;
  std::string result = call.is(1, "AND")  ? combine_sources(call, bytes, std::bit_and<>())
                       : call.is(1, "OR") ? combine_sources(call, bytes, std::bit_or<>())
                                          : combine_sources(call, bytes, std::bit_xor<>());
  if (inverts) combine_bytes(result.data(), result, [](auto bits, auto) { return ~bits; });
  keys.set_string(call[2], result);
  call.notify(kStringEvents, "set", call[2]);
  call.reply().count(bytes);
}

// clang-format off
constexpr auto kBitCommands = std::to_array<CommandInfo>({
    translated(translate_setbit,
     {"setbit", 4, kWrites | kDenyOom | kRevealsContent, kFirstKey, nullptr, "2.2.0", "bitmap",
     "Write one bit of a key's value, and return the previous bit"}),
    translated(translate_getbit,
     {"getbit", 3, kReads | kFast, kFirstKey, nullptr, "2.2.0", "bitmap",
     "Return one bit of a key's value"}),
    translated(translate_bitcount, {"bitcount", -2, kReads, kFirstKey, nullptr, "2.6.0", "bitmap",
     "Return how many bits of a key's value are 1"}),
    {"bitpos", -3, kReads, kFirstKey, bitpos, "2.8.7", "bitmap",
     "Return the offset of the first bit that is 1, or that is 0"},
    {"bitop", -4, kWrites | kDenyOom | kStoresInFirstKey | kCombinesKeys, {2, -1, 1}, bitop,
     "2.6.0", "bitmap", "Combine values bit by bit, and store the result", unbounded_growth},
    with_rights(bitfield_rights,
     {"bitfield", -2, kWrites | kDenyOom, kFirstKey, bitfield, "3.2.0", "bitmap",
     "Read, write and add to integers at bit offsets of a value", bitfield_growth}),
    {"bitfield_ro", -2, kReads | kFast, kFirstKey, bitfield, "6.0.0", "bitmap",
     "Read integers at bit offsets of a value"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> bit_commands() { return kBitCommands; }

}  // namespace annulus::statemachine::kv::redis
