// A native command (kv_codec.h) in its decoded form.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "services/kv/kv_codec.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_segment.h"

namespace annulus::statemachine::kv {

constexpr std::size_t kIntegerBytesMax = 20;  // of a signed 64-bit integer in decimal

/// Which keys kCount, kClear and kScan are about. From feature level 2 on they may have this in
/// `expected`. Without it they are about database 0, as is kCountExpiring.
struct KvScope {
  static constexpr std::uint8_t kEvery = 0xff;

  std::uint8_t database = 0;   // kEvery is not for kScan
  std::uint8_t type = kEvery;  // a KvType, for kScan only
  bool operator==(const KvScope&) const = default;
};

/// The reply of kCount for every database.
struct KvDatabaseCounts {
  std::array<u64le, kDatabases> keys;
  std::array<u64le, kDatabases> expiring;
};

/// For kPut and kPutTimed: only if the key has the value in `expected`.
constexpr auto kIfEqual = KvFlag{32};
/// For kScan: an empty pattern matches the empty key, instead of all keys.
constexpr auto kStrictPattern = KvFlag{4};
/// The bits of KvHead::wide that hold the wanted events; see redis/notifications/events.h.
constexpr std::uint8_t kEventBits = 0xfc;
/// From level 4 on, a read may have this bit in KvHead::wide. A kExist counts as a use of
/// its keys only with it, and other reads only without it.
constexpr std::uint8_t kUseMark = 2;
inline bool has_use_mark(Bytes valid_body) {
  return (reinterpret_cast<const KvHead*>(valid_body.data())->wide & kUseMark) != 0;
}

/// A checked command. Its spans refer to the body.
struct KvCommand {
  KvOp op{};
  std::uint8_t flags = 0;  // without kUsesHeadroom
  bool uses_headroom = false;
  std::uint8_t events = 0;  // its kEventBits
  Bytes key;
  Bytes value;
  Bytes expected;
  std::int64_t first = 0;
  std::int64_t last = 0;
  Bytes items;
  std::uint32_t item_count = 0;
  bool wide_items = false;
};

/// `command.op` has no key.
inline KvScope scope_of(const KvCommand& command) {
  if (command.expected.size() != sizeof(KvScope)) return {};
  return {std::to_integer<std::uint8_t>(command.expected[0]),
          std::to_integer<std::uint8_t>(command.expected[1])};
}

/// The cursor of a scan is a position (kv_scan.h) below the KvPlacement::version() for which that
/// holds. It has at most 53 bits, so that clients can keep it in a double.
struct ScanCursor {
  static constexpr unsigned kPositionBits = 40;
  static constexpr unsigned kBits = kPositionBits + 13;
  /// Position 0 is the beginning under every version, but the cursor 0 would end the scan.
  static constexpr std::uint64_t kRestart = std::uint64_t{1} << kPositionBits;

  /// A larger number is a position behind all keys.
  static ScanCursor of(std::uint64_t number) {
    if (number >> kBits != 0) return {number, 0};
    return {number % kRestart, number >> kPositionBits};
  }
  std::uint64_t number() const { return version << kPositionBits | position; }

  std::uint64_t position = 0;
  std::uint64_t version = 0;
};

/// The key class at which a scan begins.
inline std::uint32_t class_of_scan(const KvCommand& scan) {
  const std::uint64_t position = ScanCursor::of(static_cast<std::uint64_t>(scan.first)).position;
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(position >> 32, kKeyClasses - 1));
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
