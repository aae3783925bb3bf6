// Reads the body of a key-value command, from anyone: the other side of kv_codec.h.
#pragma once

#include <array>
#include <cstdint>

#include "statemachine/kv/kv_codec.h"
#include "statemachine/services/kv/kv_key_space.h"

namespace annulus::statemachine::kv {

constexpr std::size_t kIntegerBytesMax = 20;  // of a signed 64-bit integer in decimal

/// Which parts of a body an op has.
struct Shape {
  bool known;
  bool key;
  bool value;
  std::uint8_t flags;  // allowed
};

constexpr Shape shape_of(std::uint8_t op) {
  switch (static_cast<KvOp>(op)) {
    case KvOp::kPut:
      return {true, true, true, kNotExists | kExists | kReturnOld};
    case KvOp::kPutTimed:
      return {true, true, true, kNotExists | kExists | kReturnOld | kAbsolute | kKeepExpiry};
    case KvOp::kExpire:
      return {true, true, false, kNotExists | kExists | kAbsolute | kLater | kSooner};
    case KvOp::kReadAndExpire:
      return {true, true, false, kAbsolute};
    case KvOp::kPutMany:
      return {true, false, false, kNotExists};
    case KvOp::kMove:
    case KvOp::kCopy:
      return {true, false, false, kNotExists};
    case KvOp::kScan:
      return {true, false, true, kAround};
    case KvOp::kCountBits:
      return {true, true, false, kBits};
    case KvOp::kCompareAndExpire:
      return {true, true, false, kProlong};
    case KvOp::kIncrement:
      return {true, true, false, kExists};
    case KvOp::kCompareAndSet:
      return {true, true, true, kForever};
    case KvOp::kAppend:
    case KvOp::kWriteRange:
    case KvOp::kAddDecimal:
      return {true, true, true, 0};
    case KvOp::kRead:
    case KvOp::kRemove:
    case KvOp::kReadAndRemove:
    case KvOp::kReadRange:
    case KvOp::kLength:
    case KvOp::kExpiry:
    case KvOp::kWriteBit:
    case KvOp::kReadBit:
    case KvOp::kReadClock:
    case KvOp::kCompareAndRemove:
      return {true, true, false, 0};
    case KvOp::kTime:
      return {true, false, false, kWatch};
    case KvOp::kExist:
    case KvOp::kReadMany:
    case KvOp::kRemoveMany:
    case KvOp::kCount:
    case KvOp::kCountExpiring:
    case KvOp::kStatus:
    case KvOp::kSetOffset:
    case KvOp::kClear:
    case KvOp::kVersions:
    case KvOp::kUnchanged:
    case KvOp::kWatchKeys:
      return {true, false, false, 0};
  }
  return {};
}

constexpr bool compares(KvOp op) {
  return op == KvOp::kCompareAndSet || op == KvOp::kCompareAndRemove ||
         op == KvOp::kCompareAndExpire;
}

/// Which keys kCount, kClear and kScan are about. From feature level 2 on they may have this in
/// `expected`. Without it they are about database 0, as is kCountExpiring.
struct KvScope {
  static constexpr std::uint8_t kEvery = 0xff;

  std::uint8_t database = 0;   // kEvery is not for kScan
  std::uint8_t type = kEvery;  // a KvType, for kScan only
  bool operator==(const KvScope&) const = default;
};
constexpr bool takes_scope(KvOp op) {
  return op == KvOp::kCount || op == KvOp::kClear || op == KvOp::kScan;
}

/// The reply of kCount for every database.
struct KvDatabaseCounts {
  std::array<u64le, kDatabases> keys;
  std::array<u64le, kDatabases> expiring;
};

/// A checked command. Its spans refer to the body.
struct KvCommand {
  KvOp op{};
  std::uint8_t flags = 0;  // without kUsesHeadroom
  bool uses_headroom = false;
  Bytes key;
  Bytes value;
  Bytes expected;
  std::int64_t first = 0;
  std::int64_t last = 0;
  Bytes items;
  std::uint32_t item_count = 0;
  bool wide_items = false;
};

/// Fills all of `command`. kOk, or kMalformed or kTooLarge for a body that is no command, whatever
/// its bytes.
CommandStatus decode(Bytes body, KvCommand& command,
                     std::uint32_t value_bytes_max = kValueBytesMax);

/// `command.op` has no key.
inline KvScope scope_of(const KvCommand& command) {
  if (command.expected.size() != sizeof(KvScope)) return {};
  return {std::to_integer<std::uint8_t>(command.expected[0]),
          std::to_integer<std::uint8_t>(command.expected[1])};
}

/// A command with several keys is what commands with one each would be.
inline bool keys_apart(KvOp op, std::uint8_t flags) {
  switch (op) {
    case KvOp::kExist:
    case KvOp::kReadMany:
    case KvOp::kRemoveMany:
      return true;
    case KvOp::kPutMany:
      return (flags & kNotExists) == 0;
    default:
      return false;
  }
}

/// A scan that does not end where one of several replicas has no more keys.
inline bool of_all_keys(const KvCommand& scan) {
  return scan.last == kAllKeys || (scan.flags & kAround) != 0;
}

/// Where an item's key and value lie in the bytes that begin with it.
struct ItemLengths {
  std::size_t head_bytes;
  std::size_t key_bytes;
  std::size_t value_bytes;
};
inline ItemLengths lengths_of(const std::byte* item, bool wide) {
  if (wide) {
    const auto& head = *reinterpret_cast<const KvWideItem*>(item);
    return {sizeof(head), head.key_bytes, head.value_bytes};
  }
  const auto& head = *reinterpret_cast<const KvItem*>(item);
  return {sizeof(head), head.key_bytes, head.value_bytes};
}

/// Walks the items of a checked command.
class ItemReader {
 public:
  explicit ItemReader(const KvCommand& command) : rest_(command.items), wide_(command.wide_items) {}
  bool next(Bytes& key, Bytes& value) {
    if (rest_.empty()) return false;
    const ItemLengths lengths = lengths_of(rest_.data(), wide_);
    key = rest_.subspan(lengths.head_bytes, lengths.key_bytes);
    value = rest_.subspan(lengths.head_bytes + lengths.key_bytes, lengths.value_bytes);
    rest_ = rest_.subspan(lengths.head_bytes + key.size() + value.size());
    return true;
  }

 private:
  Bytes rest_;
  bool wide_;
};

/// The two keys of a kMove or a kCopy.
inline std::array<Bytes, 2> source_and_target(const KvCommand& command) {
  ItemReader items(command);
  std::array<Bytes, 2> keys;
  Bytes no_value;
  for (Bytes& key : keys) items.next(key, no_value);
  return keys;
}

}  // namespace annulus::statemachine::kv
