// The commands that treat a string as a row of bits. Bit 0 is the highest of the first byte.
#include <array>

#include "statemachine/services/kv/redis/call.h"
#include "statemachine/services/kv/redis/families.h"
#include "statemachine/services/kv/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::int64_t kBitsOfRedis = std::int64_t{1} << 32;
constexpr std::string_view kBadBitOffset = "ERR bit offset is not an integer or out of range";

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
  if (bytes > kValueBytesMax) return t.value_error(bytes);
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

// clang-format off
constexpr auto kBitCommands = std::to_array<CommandInfo>({
    translated(translate_setbit,
     {"setbit", 4, kWrites | kDenyOom, kFirstKey, nullptr, "2.2.0", "bitmap",
     "Write one bit of a key's value, and return the previous bit"}),
    translated(translate_getbit,
     {"getbit", 3, kReads | kFast, kFirstKey, nullptr, "2.2.0", "bitmap",
     "Return one bit of a key's value"}),
    translated(translate_bitcount, {"bitcount", -2, kReads, kFirstKey, nullptr, "2.6.0", "bitmap",
     "Return how many bits of a key's value are 1"}),
});
// clang-format on

}  // namespace

std::span<const CommandInfo> bit_commands() { return kBitCommands; }

}  // namespace annulus::statemachine::kv::redis
