// All entries of the key-value service: key classes and the segments of each. Calls are by key
// hash; kv_executor.h decides what a command does.
//
// Each class holds its keys in segments, sorted by the range of hash positions they hold. A full
// segment is compacted or splits at its median; neighbours that together fill less than half of one
// merge. So segments are at least a quarter full on average, and a limit on what all entries may
// weigh (which depends on the content alone, and is the same on every replica) bounds the segments.
// An entry holds only the end of a long value (kv_pieces.h), or the head of a large collection.
//
// Entries may end at a time of the ordered clock (kv_clock.h). From then on they are as good as
// absent; they still count, and weigh, until they are overwritten or swept out.
//
// Several workers may use the table at a time, each for key classes of its own: no cache line that
// one of them writes is touched by another.
#pragma once

#include <array>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <vector>

#include "dataplane/prefetch.h"
#include "statemachine/owned_service.h"
#include "statemachine/segment.h"
#include "statemachine/services/kv/collections/table_trees.h"
#include "statemachine/services/kv/kv_clock.h"
#include "statemachine/services/kv/kv_pieces.h"
#include "statemachine/services/kv/kv_tag.h"
#include "statemachine/services/kv/table/kv_directory.h"
#include "statemachine/services/kv/table/kv_segment.h"
#include "statemachine/services/kv/table/kv_watch_table.h"
#include "statemachine/storage/segment_changes.h"

namespace annulus::statemachine::kv {

class KvJournal;

class KvTable {
 public:
  static constexpr std::int64_t kNoLimit = std::numeric_limits<std::int64_t>::max();

  KvTable(std::uint8_t service, std::uint64_t limit_bytes);

  static std::uint64_t hash_of(Bytes key) { return dataplane::hash_bytes(key); }
  /// By which a key has its place here.
  std::uint64_t place_hash(Bytes key) const { return kv::place_hash(key, by_tag_); }
  /// While the table is empty: keys with the same tag are of one key class from now on.
  void place_by_tag() { by_tag_ = true; }
  /// That is so on every replica of a cluster with partitions.
  bool is_placed_by_tag() const { return by_tag_; }

  /// What a worker keeps for itself beside its classes.
  struct Owner {
    /// By how much the entries weigh more since it began; below zero if it removed more than it
    /// added. The sum over all owners is the weight of the state.
    std::int64_t weight = 0;
    /// The weight that its commands have turned into garbage, less what they have reclaimed.
    std::int64_t discarded = 0;
    std::int64_t weight_max = kNoLimit;  // store() lets it grow no further
    std::uint64_t version = 0;           // changes whenever an entry's segment or bucket may have
    std::uint64_t refusals = 0;          // by store(), ever
    std::uint64_t item_accesses = 0;     // in collections and scans, for Level2CommandPrice
    SegmentChanges changes;
    KvJournal* journal = nullptr;  // If it is set, store() and remove() record what they do.
    HintSink* hints = nullptr;     // If it is set, it hears of changes; see kv_topics.h.

    /// Live and discarded weight together. Only its change during a command has a meaning.
    std::int64_t occupied() const { return weight + discarded; }
  };

  /// Where a key is or would be. Stale as soon as its owner's version has changed.
  struct Probe {
    std::uint64_t hash = 0;
    KvSegment* segment = nullptr;  // null: the class is empty
    std::uint32_t home = 0;        // bucket
    std::uint32_t index = 0;       // of the segment in its class
  };
  Probe locate(std::uint64_t hash) const {
    std::uint32_t index = 0;
    const Place place = directory_.find(hash, index);
    return probe_of(hash, place, index);
  }

  /// Brings in the bucket; then, once it is there, the entry's first line, or for a write as many
  /// lines as `entry_bytes` has.
  void prefetch_bucket(const Probe& probe) const {
    if (probe.segment != nullptr)
      dataplane::prefetch_to_write(&probe.segment->buckets()[probe.home]);
  }
  void prefetch_entry(const Probe& probe, std::uint32_t entry_bytes) const;

  /// The entry, or null if there is none or it has ended. `probe` is not stale.
  KvEntry* find(const Probe& probe, Bytes key) const {
    KvEntry* const entry = find_even_expired(probe, key);
    return entry == nullptr || expired(*entry, class_of(probe.hash)) ? nullptr : entry;
  }
  KvEntry* find_even_expired(Probe probe, Bytes key) const {
    const KvSegment::Slot slot = find_slot(probe, key);
    return slot ? probe.segment->entry(slot) : nullptr;
  }

  KvValue value_of(const KvEntry* entry) const { return {pieces_, entry}; }

  /// What an entry counts towards the limit, wherever its value lies. One that is to end: as if its
  /// value were KvEntry::kExtensionBytes longer.
  static constexpr std::uint32_t weight_of(std::size_t key_bytes, std::size_t value_bytes) {
    const std::size_t bytes = sizeof(KvEntry) + key_bytes + value_bytes;
    return granules_of(static_cast<std::uint32_t>(bytes)) * kGranuleBytes + 8;
  }
  static std::int64_t weight_of(const KvEntry& entry) {
    return weight_of(entry.key_bytes(), entry.value_bytes() + entry.extension_bytes()) +
           weight_of(entry.tree());
  }
  /// The replicated limit, and the largest one that there are segments for.
  std::int64_t limit() const { return limit_; }
  std::int64_t reserved() const { return reserved_; }
  void set_limit(std::int64_t limit) { limit_ = limit; }

  /// Writes the value of a key, new or not: `value`, which does not lie in a segment, behind as
  /// many pieces as it is to keep of the present one; and when it ends. False, with nothing
  /// changed, when the owner's weight may not grow so far.
  bool store(Owner& owner, Probe probe, Bytes key, Bytes value, Expiry expiry = kNoExpiry,
             std::uint32_t pieces_kept = 0);
  /// Overwrites bytes that lie in the pieces of a key's value. It completes a store() of that key,
  /// so it counts no change of its own. It ignores the journal.
  void patch_pieces(std::uint64_t hash, Bytes key, std::size_t offset, Bytes bytes);
  /// For Collection, which has taken over the tree that the key had. It ignores the limit and the
  /// journal. An empty value removes the key.
  void store_collection(Owner& owner, std::uint64_t hash, Bytes key, KvType type, Bytes value,
                        Expiry expiry);
  TableTrees& trees() { return trees_; }
  const TableTrees& trees() const { return trees_; }
  /// Removes a key; false if it is absent, or has ended.
  bool remove(Owner& owner, Probe probe, Bytes key);
  /// Removes the entries of `classes` that are not in the spaces `kept`. Clocks and watch tables
  /// stay. It looks at single entries only in classes that have some of both kinds.
  void clear(Owner& owner, const KeyClasses& classes, SpaceMask kept = 0);
  /// Removes the entries and watch tables of some classes, while nobody else uses the table.
  /// Returns what the entries weighed.
  std::int64_t remove(const KeyClasses& classes);

  const KvClassClock& clock(std::uint32_t key_class) const { return clocks_[key_class]; }
  const KvSharedCounts& shared_counts(std::uint32_t key_class) const {
    return shared_counts_[key_class];
  }
  /// The class whose clock stands for the whole table, in the hash of kClockClass and in the clock
  /// segment. It must be a class that the replica holds, since only those have their ticks stored.
  std::uint32_t main_clock_class() const { return main_clock_class_; }
  void set_main_clock_class(std::uint32_t key_class) { main_clock_class_ = key_class; }
  /// Brings the shared counts into the clock segment, while nobody else uses the table.
  void complete_clock_segment();
  /// Sets how far the clocks of `classes` are ahead of calendar time.
  void set_offset(std::int64_t offset, const KeyClasses& classes);
  /// Sets the clocks of `classes`, unless they are later already. With `watch`, shared counts of
  /// changes are kept for a while.
  void advance(std::uint64_t now, const KeyClasses& classes = {}, bool watch = false);
  /// Removes some of what has ended by the present moment: so much that the state does not fill
  /// with it, and so little that nobody waits long. What it removes of a class follows from the
  /// moment and the content of that class alone.
  void sweep(Owner& owner, const KeyClasses& classes);

  /// Registers a key in the watch table of its class, and returns its exact version.
  KvVersion watch(const Probe& probe, Bytes key);
  /// Two equal versions whose `since` is not 0 say that the key has not changed in between. A
  /// shared version also changes with other keys that have a similar hash.
  KvVersion exact_version_of(const Probe& probe, Bytes key) const;
  KvVersion shared_version_of(const Probe& probe, Bytes key) const;
  /// The counts behind a key's versions, so that a write can be taken back.
  struct ChangeCounts {
    std::uint32_t shared = 0;
    std::uint32_t exact = 0;
  };
  ChangeCounts change_counts(std::uint64_t hash) const;
  void set_change_counts(std::uint64_t hash, const ChangeCounts& counts);

  /// A key class and a position in it, as one number: 0 is the first. kEnd is behind the last.
  static constexpr std::uint64_t kEnd = std::uint64_t{kKeyClasses} << 32;
  /// Lists entries in the order of such places, from `from` on: `most` or a few more, as long as
  /// they lie together. Returns where to go on.
  std::uint64_t list(std::uint64_t from, std::size_t most,
                     std::vector<const KvEntry*>& entries) const;

  /// Entries, also those that have ended but are still here.
  std::uint64_t count(const KeyClasses& classes = {}, SpaceMask spaces = kAllSpaces) const;
  /// How many of them end at some time.
  std::uint64_t count_expiring(const KeyClasses& classes, SpaceMask spaces = kAllSpaces) const;
  /// The spaces in which a class has entries.
  SpaceMask used_spaces(std::uint32_t key_class) const;
  /// What the entries weigh.
  std::int64_t weight(const KeyClasses& classes = {});
  SegmentStore& segments() { return segments_; }
  /// Checks one segment that was installed, so that rebuild() need not.
  Status check(SegmentId id);
  /// After segments were installed: finds out what they hold, and what it weighs.
  Status rebuild(std::int64_t& weight);
  /// The same of one key class, of which there was nothing; others stay as they are.
  Status adopt_class(std::uint32_t key_class, std::span<const SegmentId> segments,
                     std::int64_t& weight);
  /// Replaces one key class, whose previous segments have been destroyed. Other threads may use
  /// other classes meanwhile.
  Status load_class(Owner& owner, std::uint32_t key_class, std::span<const SegmentId> segments,
                    const KvClassClock& clock, const KvSharedCounts& counts);
  /// The content hash of the entries and the watch table of a class, without the clock.
  ContentHash hash_without_clock(std::uint32_t key_class) const {
    return directory_.state(key_class).hash;
  }
  ContentHash clock_hash() const { return KvStoredClock::of(clocks_[main_clock_class_]).hash(); }
  bool is_clock(SegmentId id) const { return kind_of(id) == KvSegmentKind::kClock; }
  void hashes(std::span<ContentHash> per_class) const;
  void recompute_hashes(std::span<ContentHash> per_class) const;
  /// It trusts the head of a collection that weighs more than `tree_weight_max`.
  ContentHash recompute_hash(std::uint32_t key_class,
                             std::uint64_t tree_weight_max = UINT64_MAX) const;

 private:
  /// What a sound segment's entries add to its class.
  struct Sum {
    ContentHash hash;
    std::int64_t weight = 0;
    std::uint32_t pieces = 0;  // that its long values have
    std::uint32_t expiring = 0;
    std::uint32_t trees = 0;
    bool has_other_spaces = false;  // than space 0
  };

  static std::int64_t weight_of(const TreeHead* tree) {
    return tree == nullptr ? 0 : static_cast<std::int64_t>(tree->weight.get());
  }

  KvSegment& at(SegmentId id) { return *reinterpret_cast<KvSegment*>(segments_.at(id)); }
  const KvSegment& at(SegmentId id) const {
    return *reinterpret_cast<const KvSegment*>(segments_.at(id));
  }
  /// Must precede every change of the existing segment that begins at `segment`.
  void before_change(const void* segment) {
    const auto offset = static_cast<std::size_t>(static_cast<const std::byte*>(segment) -
                                                 segments_.at(SegmentId{0}));
    segments_.before_change(SegmentId{static_cast<std::uint32_t>(offset / kSegmentBytes)});
  }
  SegmentId create(std::uint32_t key_class);
  KvSegment& at(Place place) { return at(id_of(place)); }
  std::span<const Place> places(std::uint32_t key_class) const {
    return directory_.places(key_class);
  }
  Probe probe_of(std::uint64_t hash, Place place, std::uint32_t index) const {
    if (place == kNoPlace) return {hash, nullptr, 0, 0};
    auto* const segment = const_cast<KvSegment*>(&at(id_of(place)));
    return {hash, segment, KvSegment::home_of(position_of(hash), tag_of(hash), buckets_of(place)),
            index};
  }
  KvSegment::Slot find_slot(Probe& probe, Bytes key) const;

  void write_value(KvClass& key_class, KvEntry& entry, std::uint16_t shape, Bytes tail,
                   Extension extension, PieceRef first_piece);
  bool account(Owner& owner, std::uint64_t hash, const KvEntry* present, std::int64_t weight,
               Extension extension);
  bool write_entry(Owner& owner, Probe probe, Bytes key, Bytes value, Extension extension,
                   std::uint32_t pieces_kept);
  bool erase(Owner& owner, Probe probe, Bytes key, bool keeps_tree);
  void take_out(Owner& owner, std::uint32_t class_index, KvSegment& segment,
                const KvSegment::Slot& slot, bool keeps_tree = false);
  /// Entries without an expiry time do not load the cache line of the class's clock.
  bool expired(const KvEntry& entry, std::uint32_t key_class) const {
    return entry.expires() && entry.expiry() <= clocks_[key_class].now;
  }
  /// Adds `change` to the counts of a key's space.
  void count_in_space(std::uint32_t key_class, Bytes key, bool expires, int change) {
    const std::uint8_t space = space_of(as_text(key));
    if (space == 0) [[likely]]
      return;
    KvSpaceCounts& counts = directory_.spaces(key_class);
    counts.entries[space] += static_cast<std::uint32_t>(change);
    if (expires) counts.expiring[space] += static_cast<std::uint32_t>(change);
  }
  void empty_class(Owner& owner, std::uint32_t key_class);
  void remove_entries(Owner& owner, std::uint32_t key_class, SpaceMask kept);
  void store_clock();
  bool is_own_clock(SegmentId id) const;
  KvWatchTable& mutable_watch_table(std::uint32_t key_class);
  void restart_shared_counts(std::uint32_t key_class);
  /// `visible` is false if clients see no difference, as when an expired entry is removed.
  void note_change(std::uint64_t hash, bool visible = true) {
    if (watched_[class_of(hash)]) [[unlikely]]
      count_change(hash, visible);
  }
  void count_change(std::uint64_t hash, bool visible);
  const KvWatch* find_watch(std::uint64_t hash) const;
  const u32le* shared_count(std::uint64_t hash) const;
  void set_shared_count(std::uint64_t hash, std::uint32_t count);
  void update_watched(std::uint32_t key_class);
  bool adopt_watch_table(SegmentId id);
  void sweep(Owner& owner, std::uint32_t class_index, std::uint32_t first, std::uint32_t last);
  bool sweep(Owner& owner, std::uint32_t class_index, KvSegment& segment, std::uint32_t first,
             std::uint32_t last);
  SlabOffset allocate(Owner& owner, Probe& probe, KvSegment::Slot& slot, Bytes key, SlabSize size);
  /// False: by compacting; else by a split.
  bool make_room(std::uint32_t key_class, std::uint32_t index, SlabSize wanted);
  void split(std::uint32_t key_class, std::uint32_t index);
  Error damaged(SegmentId id) const;
  Sum sum_of(SegmentId id) const;
  KvSegmentKind kind_of(SegmentId id) const { return at(id).kind; }
  bool append(SegmentId id, const Sum& sum);
  void adopt_clock(std::optional<SegmentId> id);
  bool link_pieces(std::span<const SegmentId> of_long_values, std::span<const SegmentId> of_pieces);
  Status rebuild_classes(std::int64_t& weight);
  Status adopt_entries(std::uint32_t key_class, std::vector<SegmentId>& of_entries,
                       std::vector<SegmentId>& of_long_values, std::vector<ClassTrees::Tree>& trees,
                       std::int64_t& weight);
  bool merge_around(std::uint32_t key_class, std::uint32_t index);
  bool merge(std::uint32_t key_class, std::uint32_t index);
  SegmentId create(std::uint32_t key_class, std::uint32_t first, std::uint32_t last,
                   std::uint32_t average_entry_bytes, std::uint32_t bucket_count_max);

  bool by_tag_ = false;
  const std::int64_t reserved_;
  std::int64_t limit_;
  SegmentStore segments_;
  KvPieces pieces_;
  KvDirectory directory_;
  TableTrees trees_;
  // Each element of these arrays belongs to the owner of its class.
  std::array<KvClassClock, kKeyClasses> clocks_{};
  std::array<KvWatchTable*, kKeyClasses> watch_tables_{};  // null until a key is watched
  std::array<bool, kKeyClasses> watched_{};                // whether writes have to be counted
  std::vector<KvSharedCounts> shared_counts_;
  std::uint32_t main_clock_class_ = kClockClass;
  KvClock* clock_ = nullptr;  // the clock segment; the owner of the main clock writes it
  // By segment, from check() until adopt_class(). It is never resized, because several threads
  // check segments at a time.
  SegmentTable<std::optional<Sum>> checked_;  // Zero bytes are an empty optional.
};

}  // namespace annulus::statemachine::kv
