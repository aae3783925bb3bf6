// Counts the changes of watched keys. There are two kinds of counts: exact ones in the watch table
// of each class, and shared ones beside its clock, which kTime with kWatch turns on. Logs and
// proxies of earlier releases use the shared ones. Each class's counts belong to its owner.
#pragma once

#include <array>
#include <cstdint>

#include "services/kv/table/kv_clocks.h"
#include "services/kv/table/kv_directory.h"
#include "services/kv/table/kv_watch_table.h"

namespace annulus::statemachine::kv {

class KvWatches {
 public:
  /// The counts behind a key's versions, so that a write can be undone.
  struct Counts {
    std::uint32_t shared = 0;
    std::uint32_t exact = 0;
  };

  /// Watch tables are part of the content hashes of the classes in `directory`.
  KvWatches(KvSegmentStore& segments, KvDirectory& directory, KvClocks& clocks)
      : segments_(segments), directory_(directory), clocks_(clocks) {}

  /// Registers a key in the watch table of its class.
  void watch(std::uint64_t hash);
  bool has_any(std::uint32_t key_class) const {
    return watched_[key_class] || tables_[key_class] != nullptr;
  }
  /// Returns null if the key is not registered.
  const KvWatch* find(std::uint64_t hash) const;
  /// After a change of the tag rules, this makes `kept` the only registrations, and ends all shared
  /// versions. Nobody else may use the table meanwhile.
  void replace(std::span<const KvWatch> kept, std::uint16_t tag_rules_version);
  /// Two equal versions whose `since` is not 0 say that the key has not changed in between. A
  /// shared version also changes with other keys that have a similar hash.
  KvVersion version(std::uint64_t hash, bool is_exact, bool exists) const;
  Counts counts(std::uint64_t hash) const;
  void set_counts(std::uint64_t hash, const Counts& counts);
  /// `visible` is false if clients see no difference, as when an expired entry is removed.
  void note_change(std::uint64_t hash, bool visible = true) {
    if (watched_[class_of(hash)]) [[unlikely]]
      count_change(hash, visible);
  }
  /// Follows an advance of a class's clock from the time `before`, with or without kWatch.
  void on_tick(std::uint32_t key_class, std::uint64_t before, bool watch) {
    if (watch || watched_[key_class]) age(key_class, before);
  }

  /// Takes in the segment of a watch table. Returns false if its class has one already.
  bool adopt(SegmentId id);
  /// Forgets the watch table of a class, without touching its segment.
  void forget(std::uint32_t key_class);
  ContentHash computed_hash(std::uint32_t key_class) const;

 private:
  void count_change(std::uint64_t hash, bool visible);
  void age(std::uint32_t key_class, std::uint64_t before);
  bool is_shared(std::uint64_t hash) const { return clocks_[class_of(hash)].watched_until != 0; }
  KvWatchTable& mutable_table(std::uint32_t key_class);
  void update_watched(std::uint32_t key_class);

  KvSegmentStore& segments_;
  KvDirectory& directory_;
  KvClocks& clocks_;
  /// Stamps begin anew with each version of the tag rules, so a key that has changed its class
  /// never gets a stamp that it has had before.
  std::uint64_t counter_min_ = 0;
  std::array<KvWatchTable*, kKeyClasses> tables_{};  // null until a key is watched
  std::array<bool, kKeyClasses> watched_{};          // whether writes have to be counted
};

}  // namespace annulus::statemachine::kv
