// Finds the segment of a key: for each key class its segments, sorted by the positions they hold.
// Several workers may use it at a time, each for its own classes: their rows share no cache line.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <span>

#include "dataplane/mapping.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/kv_pieces.h"
#include "services/kv/table/kv_segment.h"
#include "statemachine/owned_service.h"
#include "statemachine/segment.h"

namespace annulus::statemachine::kv {

/// A segment in one word, so that eight fit a cache line: its first position, its id, and a copy of
/// its bucket count, which spares a cache miss. 0 is none, as untouched memory has it, so the words
/// are kept inverted, and those of later positions are smaller.
enum class Place : std::uint64_t {};
constexpr Place kNoPlace{0};
constexpr std::uint32_t kPlaceBucketBits = 10;
static_assert(kBucketsMax < (1u << kPlaceBucketBits) - 1);
constexpr std::uint32_t kPlaceIdBits = 32 - kPlaceBucketBits;

constexpr std::uint64_t raw(Place place) { return static_cast<std::uint64_t>(place); }
inline Place place_of(SegmentId id, const KvSegment& segment) {
  return Place{~(std::uint64_t{segment.first_position} << 32 |
                 static_cast<std::uint64_t>(id) << kPlaceBucketBits | segment.bucket_count)};
}
constexpr std::uint32_t start_of(Place place) {
  return static_cast<std::uint32_t>(~raw(place) >> 32);
}
constexpr SegmentId id_of(Place place) {
  return SegmentId{static_cast<std::uint32_t>(~raw(place)) >> kPlaceBucketBits};
}
constexpr std::uint32_t buckets_of(Place place) {
  return static_cast<std::uint32_t>(~raw(place)) & ((1u << kPlaceBucketBits) - 1);
}

/// What is kept of a key class beside its segments. Zero when it is empty.
struct KvClass {
  ContentHash hash;
  std::uint32_t entries = 0;
  KvPieces::Room pieces;
  std::uint32_t places = 0;    // the directory's own
  std::uint32_t expiring = 0;  // of the entries, those that end at some time
  bool operator==(const KvClass&) const = default;
};

/// What the entries of one key space add to a key class.
struct KvSpaceTotals {
  ContentHash hash;
  std::int64_t weight = 0;
  std::int64_t expiring_weight = 0;
  std::uint32_t entries = 0;
  std::uint32_t expiring = 0;
};

class KvDirectory {
 public:
  /// It is all zeros unless the class is being loaded; see KvIndex::begin_load().
  struct LoadPlan {
    std::int64_t weight = 0;
    std::uint64_t ranges = 0;
  };

  /// Where the freeing of a class's flushed entries goes on.
  struct FlushCursor {
    std::uint32_t index = 0;  // of a segment in the class
    /// The buckets of `segment` that come before `bucket` have no flushed entries.
    SegmentId segment{};
    std::uint32_t bucket = 0;
  };

  /// For `segments_max` in all, even if they are of one class. Address space is reserved for that;
  /// memory is touched as the classes grow.
  explicit KvDirectory(std::uint32_t segments_max);
  KvDirectory(const KvDirectory&) = delete;
  KvDirectory& operator=(const KvDirectory&) = delete;
  ~KvDirectory();

  /// The place of the last segment that starts at or below the key's position, and its index in
  /// the class. kNoPlace: the class is empty.
  Place find(std::uint64_t hash, std::uint32_t& index) const {
    const Place* const begin = near_row(class_of(hash))->places();
    index = search(begin, steps_.load(std::memory_order_relaxed), hash);
    return begin[index] != kNoPlace ? begin[index] : find_far(hash, index);
  }

  std::span<const Place> places(std::uint32_t key_class) const {
    return {rows_[key_class]->places(), state(key_class).places};
  }
  void set(std::uint32_t key_class, std::uint32_t index, Place place);
  void insert(std::uint32_t key_class, std::uint32_t index, Place place);
  void erase(std::uint32_t key_class, std::uint32_t index);
  /// Stays where it is for ever.
  KvClass& state(std::uint32_t key_class) { return near_row(key_class)->state; }
  const KvClass& state(std::uint32_t key_class) const { return near_row(key_class)->state; }
  /// What the entries of a class weigh.
  std::int64_t& weight(std::uint32_t key_class) { return weights_[key_class].bytes; }
  /// The part of weight() that the entries with an expiry time have.
  std::int64_t& expiring_weight(std::uint32_t key_class) {
    return weights_[key_class].expiring_bytes;
  }
  LoadPlan& load_plan(std::uint32_t key_class) { return weights_[key_class].load_plan; }
  std::int64_t total_weight(const KeyClasses& classes) const;
  /// Unlike count_expiring(), it charges no work to a script.
  std::int64_t total_expiring(const KeyClasses& classes) const;
  /// What the classes count toward the memory limit.
  std::int64_t counted_weight(const KeyClasses& classes, Rules rules) const {
    return total_weight(classes) + index_weight_at(rules) * total_expiring(classes);
  }
  /// What the entries of a class outside the internal key space count, or only those that expire.
  std::int64_t client_weight(std::uint32_t key_class, bool only_expiring, Rules rules) const {
    const Weight& all = weights_[key_class];
    const KvSpaceTotals& internal = all.spaces[kInternalSpace];
    return index_weight_at(rules) * (state(key_class).expiring - internal.expiring) +
           (only_expiring ? all.expiring_bytes - internal.expiring_weight
                          : all.bytes - internal.weight);
  }
  /// Adds an entry to the totals of its key space, or with a `sign` of -1 takes it off.
  void count_in_space(std::uint32_t key_class, const KvEntry& entry, int sign) {
    if (*entry.key() == static_cast<std::byte>(kSpaceMark[0])) [[unlikely]] {
      count_if_marked(key_class, entry, sign);
    }
  }
  /// It is never 0, and changes whenever a key for which holds_scripts() is true may have changed.
  std::uint64_t scripts_version() const { return scripts_version_.load(std::memory_order_relaxed); }
  void outdate_scripts() { scripts_version_.fetch_add(1, std::memory_order_relaxed); }
  /// Takes all spaces but `kept` off the totals of a class, and returns what they weighed.
  /// `beside_entries` is the part of the class's hash that belongs to no entry.
  std::int64_t take_off_spaces(std::uint32_t key_class, SpaceMask kept,
                               const ContentHash& beside_entries);

  /// The weight of the flushed entries that are not freed yet, plus 1 for each segment that has
  /// FlushMarks. The sum is exact for the caller's classes, and may be stale for others.
  std::int64_t flushed_weight() const { return flushed_weight_.load(std::memory_order_relaxed); }
  bool has_flushed(std::uint32_t key_class) const { return has_flushed_[key_class]; }
  FlushCursor& flush_cursor(std::uint32_t key_class) { return weights_[key_class].flush_cursor; }
  void add_flushed_weight(std::uint32_t key_class, std::int64_t weight);

  /// Counts entries, including expired ones that were not swept yet.
  std::uint64_t count(const KeyClasses& classes = {}, SpaceMask spaces = kAllSpaces) const;
  /// What the entries of some key spaces weigh in all classes.
  std::int64_t weight_in(SpaceMask spaces) const;
  /// Counts the entries that have an expiry time.
  std::uint64_t count_expiring(const KeyClasses& classes, SpaceMask spaces = kAllSpaces) const;
  /// Adds an entry with kHasFieldTimes to their count, or with a `sign` of -1 takes it off.
  void count_timed_hash(std::uint32_t key_class, Bytes key, int sign);
  std::uint32_t timed_hashes(std::uint32_t key_class) const {
    return weights_[key_class].timed_hashes;
  }
  /// The spaces in which a class has entries.
  SpaceMask used_spaces(std::uint32_t key_class) const;
  /// Empties all classes, or one; nobody else uses the directory meanwhile.
  void clear();
  void clear(std::uint32_t key_class);

 private:
  /// Before the places of a class. They share a cache line: who looks for a segment is about to
  /// change the class.
  struct Row {
    KvClass state;  // in near rows only
    Place* places() { return reinterpret_cast<Place*>(this + 1); }
    const Place* places() const { return reinterpret_cast<const Place*>(this + 1); }
  };
  static_assert(sizeof(Row) == 32);
  static std::uint32_t search(const Place* begin, std::uint32_t steps, std::uint64_t hash) {
    const std::uint64_t target = ~(std::uint64_t{position_of(hash)} << 32 | 0xfffffffe);
    std::uint32_t found = 0;
    // A fixed number of steps: no branch.
    for (std::uint32_t step = 1u << steps >> 1; step != 0; step >>= 1) {
      found += raw(begin[found + step]) >= target ? step : 0;
    }
    return found;
  }
  void count_if_marked(std::uint32_t key_class, const KvEntry& entry, int sign);
  Place find_far(std::uint64_t hash, std::uint32_t& index) const;
  Row* near_row(std::uint32_t key_class) const {
    return reinterpret_cast<Row*>(near_begin_ + key_class * near_bytes_);
  }
  Row* far_row(std::uint32_t key_class) const;
  void move_far(std::uint32_t key_class, std::uint32_t size);

  const std::uint32_t near_steps_;
  const std::uint32_t far_steps_;
  const std::size_t near_bytes_;  // of a row
  const std::size_t far_bytes_;   // of all rows
  dataplane::Mapping near_;       // rows side by side, for what a class has as a rule
  std::byte* const near_begin_;
  std::byte* const far_;  // rows that each hold all segments there can be
  // Of each class the row that is in use. Changes once in a class's life, if at all.
  std::array<Row*, kKeyClasses> rows_;
  // Not in the rows, whose first cache line is for what every command needs.
  struct alignas(64) Weight {
    std::int64_t bytes = 0;
    std::int64_t expiring_bytes = 0;
    std::int64_t flushed_bytes = 0;
    FlushCursor flush_cursor;
    std::uint32_t timed_hashes = 0;
    LoadPlan load_plan;
    std::array<std::uint32_t, kKeySpaces> timed_hashes_by_space{};
    /// Space 0 is not counted here, because it has the rest of the class's totals.
    std::array<KvSpaceTotals, kKeySpaces> spaces;
  };
  std::array<Weight, kKeyClasses> weights_;
  // Every lookup reads this, so it is written only when it changes.
  std::array<bool, kKeyClasses> has_flushed_{};
  // No class in a near row has or had 2^steps segments. Only grows, and rarely: every owner may
  // read it. Relaxed: who takes over a class has seen all that was done with it.
  std::atomic<std::uint32_t> steps_{0};
  // Commands change scripts only while all other owners wait, so it needs no ordering of its own.
  std::atomic<std::uint64_t> scripts_version_{1};
  // All owners add to it. It guards no other memory, so it needs no ordering.
  alignas(64) std::atomic<std::int64_t> flushed_weight_{0};
};

}  // namespace annulus::statemachine::kv
