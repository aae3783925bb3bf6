// The watched keys of one key class, in a segment of their own: how often each has been written
// since it was registered. This is replicated state, and part of the class's content hash.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "services/kv/table/kv_segment.h"
#include "statemachine/segment.h"

namespace annulus::statemachine::kv {

/// One registered key. Keys are known by their 64-bit hash only.
struct KvWatch {
  u64le key_hash;
  u64le stamp;    // the table's counter at registration, so no two registrations have the same
  u64le renewed;  // the table's counter when the key was last watched
  u32le changes;
  u32le age;  // how many periods have begun since the key was last watched
};
static_assert(sizeof(KvWatch) == 32);

/// Lies at the start of its segment. Every method that writes also updates `hash`, which is the
/// content hash of the class.
class KvWatchTable {
 public:
  static constexpr std::uint32_t kHeadBytes = 128;
  static constexpr std::uint32_t kCapacity = (kSegmentBytes - kHeadBytes) / sizeof(KvWatch);
  /// A registration is dropped when the second period after its last renewal begins.
  static constexpr std::uint64_t kPeriodMs = 30 * 60'000;

  /// Turns a newly created segment into an empty table.
  static KvWatchTable* create_in(std::byte* segment);

  bool empty() const { return count_ == 0; }
  /// Returns null if the key is not registered.
  const KvWatch* find(std::uint64_t key_hash) const;
  /// Registers a key or renews its registration. A full table first drops the half of its keys
  /// that were watched least recently. The counter is first raised to `counter_min`.
  void watch(std::uint64_t key_hash, ContentHash& hash, std::uint64_t counter_min = 0);
  /// Registers a key with the stamp and the count that it has had. The stamp is below
  /// `counter_min`.
  void restore(const KvWatch& earlier, ContentHash& hash, std::uint64_t counter_min);
  void clear(ContentHash& hash);
  /// Sets the count of changes of a registration that find() returned.
  void set_changes(const KvWatch& watch, std::uint32_t changes, ContentHash& hash);
  /// Called when the ordered clock has entered a new period.
  void begin_period(ContentHash& hash);

  ContentHash computed_hash() const;
  /// Whether foreign bytes are a valid table.
  bool sound() const;

 private:
  static constexpr std::uint32_t kAgeMax = 1;

  std::span<KvWatch> watches() { return {watches_.data(), count_.get()}; }
  std::span<const KvWatch> watches() const { return {watches_.data(), count_.get()}; }
  std::uint32_t lower_bound(std::uint64_t key_hash) const;
  void resize(std::uint32_t count);
  void drop_older_half(ContentHash& hash);

  SegmentHeader common_;
  KvSegmentKind kind_;
  u32le count_;
  u64le counter_;  // It grows with each call of watch().
  std::array<std::uint8_t, 48> zero_;
  std::array<KvWatch, kCapacity> watches_;  // sorted by key hash
};
static_assert(sizeof(KvWatchTable) == kSegmentBytes);

}  // namespace annulus::statemachine::kv
