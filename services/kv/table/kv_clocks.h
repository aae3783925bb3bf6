// The ordered clocks of all key classes (kv_clock.h), the shared counts of changes that are stored
// with them, and the clock segment. Each class's clock and counts belong to the owner of the class.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "services/kv/kv_clock.h"
#include "services/kv/table/kv_segment_store.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv {

class KvClocks {
 public:
  explicit KvClocks(KvSegmentStore& segments) : segments_(segments), counts_(kKeyClasses) {}

  const KvClassClock& operator[](std::uint32_t key_class) const { return clocks_[key_class]; }
  /// Entries without an expiry time do not load the cache line of the class's clock.
  bool has_expired(const KvEntry& entry, std::uint32_t key_class) const {
    return has_passed(entry.end(), key_class);
  }
  bool has_passed(Expiry expiry, std::uint32_t key_class) const {
    if (expiry == kNoExpiry) return false;
    if (expiry <= clocks_[key_class].now) return true;
    earliest_live_expiry = std::min<std::uint64_t>(earliest_live_expiry, expiry);
    return false;
  }
  /// The earliest expiry time that has_passed() has found to be in the future on this thread. A
  /// read resets it, and then learns from it whether a later clock would have changed its answer.
  static inline thread_local constinit std::uint64_t earliest_live_expiry = 0;
  /// The class whose clock stands for the whole table, in the hash of kClockClass and in the clock
  /// segment. It must be a class that the replica holds, since only those have their ticks stored.
  void set_main_class(std::uint32_t key_class) { main_class_ = key_class; }
  const KvClassClock& main() const { return clocks_[main_class_]; }
  ContentHash hash() const;

  /// Sets a clock to `now`, unless it is later already. With `watch`, the class keeps shared counts
  /// for a while. The caller calls store() afterwards.
  void advance(std::uint32_t key_class, std::uint64_t now, bool watch) {
    KvClassClock& clock = clocks_[key_class];
    clock.now = std::max({clock.now, now, std::uint64_t{1}});
    ++clock.turns;
    if (clock.watched_until < clock.now) clock.watched_until = 0;
    if (!watch) return;
    if (clock.watched_until == 0) restart_shared_counts(key_class);
    clock.watched_until = clock.now + kWatchedMs;
  }
  void set_sweep_baseline(std::uint32_t key_class, std::uint32_t baseline) {
    clocks_[key_class].sweep_baseline = baseline;
  }
  /// Sets how far the clocks of `classes` are ahead of calendar time.
  void set_offset(std::int64_t offset, bool is_provisional, const KeyClasses& classes);
  /// A class keeps its own rule if that is newer.
  void set_eviction(EvictionRule rule, const KeyClasses& classes);
  void load(std::uint32_t key_class, const KvClassClock& clock, const KvSharedCounts& counts);

  /// The counts of a class are valid only while its `watched_until` is not 0.
  const KvSharedCounts& shared_counts(std::uint32_t key_class) const { return counts_[key_class]; }
  u32le& shared_count(std::uint64_t hash) {
    return counts_[class_of(hash)]
        .counts[(hash >> (64 - kSharedCountBits)) % KvSharedCounts::kSize];
  }
  /// Starts the counts of a class again, so that everyone who relies on them sees a change.
  void restart_shared_counts(std::uint32_t key_class);

  /// Copies the main clock into the clock segment if its class is one of `changed`.
  void store(const KeyClasses& changed);
  /// Also copies what differs between classes into that segment, while nobody else uses the table.
  void complete_segment();
  /// Sets all clocks and shared counts from the clock segment of an installed state, if it has one.
  void adopt(std::optional<SegmentId> id);

 private:
  /// Shared counts are kept for this long after a command has asked for them.
  static constexpr std::uint64_t kWatchedMs = 60'000;

  KvSegmentStore& segments_;
  std::array<KvClassClock, kKeyClasses> clocks_{};
  std::vector<KvSharedCounts> counts_;
  std::uint32_t main_class_ = kClockClass;
  KvClock* segment_ = nullptr;  // The owner of the main class writes it.
};

}  // namespace annulus::statemachine::kv
