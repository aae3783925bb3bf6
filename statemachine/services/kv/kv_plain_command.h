// Recognizes the usual key-value command from its first eight bytes, by a table: one key, and a
// short value. Routing and execution try this first, and call decode() for every other body.
#pragma once

#include <array>
#include <cstdint>

#include "statemachine/services/kv/kv_command.h"
#include "statemachine/services/kv/table/kv_entry.h"

namespace annulus::statemachine::kv {

/// What the plain commands of one op look like.
struct alignas(16) PlainShape {
  /// The bits of the KvHead that must be zero. All of them, if the op has no plain commands.
  std::uint64_t zero_bits = ~std::uint64_t{0};
  std::uint8_t key_offset = 0;
  bool writes = false;
  /// If set, the state grows at most by an entry whose value is `growth` bytes longer than the
  /// command's. Otherwise it grows at most by `growth` bytes.
  bool stores = false;
  std::uint8_t growth = 0;
};

constexpr PlainShape plain_shape_of(std::uint8_t code) {
  const Shape shape = shape_of(code);
  const auto op = static_cast<KvOp>(code);
  // The validity or growth of these depends on more than the head.
  if (!shape.key || op == KvOp::kWriteRange || op == KvOp::kWriteBit || op == KvOp::kReadBit ||
      op == KvOp::kAddDecimal) {
    return {};
  }
  constexpr std::uint64_t kShortLength = 0x7fff;
  static_assert(kShortLength <= kNarrowValueBytesMax);
  const std::uint64_t allowed =
      0xff |
      static_cast<std::uint64_t>(shape.flags | kUsesHeadroom) << 8 * offsetof(KvHead, flags) |
      std::uint64_t{0xff} << 8 * offsetof(KvHead, key_bytes) |
      (shape.value ? kShortLength << 8 * offsetof(KvHead, value_bytes) : 0) |
      (compares(op) ? kShortLength << 8 * offsetof(KvHead, extra) : 0);
  PlainShape plain{.zero_bits = ~allowed,
                   .key_offset = static_cast<std::uint8_t>(sizeof(KvHead) + 8 * argument_count(op)),
                   .writes = !read_only(op),
                   .stores = shape.value || op == KvOp::kIncrement};
  if (op == KvOp::kPutTimed) plain.growth = KvEntry::kExtensionBytes;
  if (op == KvOp::kIncrement) plain.growth = kIntegerBytesMax;
  if (op == KvOp::kExpire || op == KvOp::kReadAndExpire || op == KvOp::kCompareAndExpire) {
    plain.growth = kGranuleBytes;
  }
  return plain;
}

inline constexpr std::array<PlainShape, 256> kPlainShapes = [] {
  std::array<PlainShape, 256> shapes;
  for (std::size_t op = 0; op < shapes.size(); ++op) {
    shapes[op] = plain_shape_of(static_cast<std::uint8_t>(op));
  }
  return shapes;
}();

/// A view of a body, which may hold any bytes.
class PlainCommand {
 public:
  explicit PlainCommand(Bytes body) : body_(body) {}

  /// If true, decode() would accept the body, and the other methods may be called.
  bool valid() const {
    if (body_.size() < sizeof(KvHead)) return false;
    const std::uint64_t bits = reinterpret_cast<const u64le*>(body_.data())->get();
    // Each of the two pairs of flags that exclude each other lies in adjacent bits.
    static_assert(kExists == kNotExists << 1 && kSooner == kLater << 1);
    constexpr std::uint64_t kPairs = std::uint64_t{kNotExists | kLater} << 8;
    return (bits & shape().zero_bits) == 0 && (bits & bits >> 1 & kPairs) == 0 &&
           head().key_bytes - 1u < kNarrowKeyBytesMax &&
           body_.size() ==
               std::size_t{shape().key_offset} + head().key_bytes + value_bytes() + head().extra;
  }

  const PlainShape& shape() const { return kPlainShapes[head().op]; }
  Bytes key() const { return {body_.data() + shape().key_offset, head().key_bytes}; }
  std::size_t value_bytes() const { return head().value_bytes; }

  /// Gives the same result as decode().
  void decode(KvCommand& command) const {
    const KvHead head = this->head();
    const std::size_t key_offset = shape().key_offset;
    const std::byte* const key = body_.data() + key_offset;
    const auto* const arguments = reinterpret_cast<const u64le*>(body_.data() + sizeof(KvHead));
    command.op = static_cast<KvOp>(head.op);
    command.flags = head.flags & ~kUsesHeadroom;
    command.uses_headroom = (head.flags & kUsesHeadroom) != 0;
    command.key = {key, head.key_bytes};
    command.value = {key + head.key_bytes, head.value_bytes.get()};
    command.expected = {key + head.key_bytes + head.value_bytes, head.extra.get()};
    command.items = {};
    command.item_count = 0;
    command.first = command.last = 0;
    if (key_offset == sizeof(KvHead)) return;
    command.first = static_cast<std::int64_t>(arguments[0].get());
    if (key_offset > sizeof(KvHead) + 8)
      command.last = static_cast<std::int64_t>(arguments[1].get());
  }

 private:
  const KvHead& head() const { return *reinterpret_cast<const KvHead*>(body_.data()); }

  Bytes body_;
};

}  // namespace annulus::statemachine::kv
