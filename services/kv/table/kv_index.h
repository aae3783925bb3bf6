// Finds the slot of a key, and keeps the segments of entries well filled. KvTable writes the
// entries themselves.
//
// Each class holds its keys in segments, sorted by the range of hash positions they hold. A full
// segment is compacted or split, and one with many entries splits a little earlier when no other
// has split for a while. Two segments become three, so that a growing store is three quarters full:
// one splits off a third, and the other adds its own third to that when it is full itself. So each
// step copies only one segment. Neighbours that together fill less than half of one merge. Segments
// are thus at least a quarter full on average, and a limit on what all entries may weigh (which
// depends on the content alone, and is the same on every replica) bounds the segments. Flushed
// entries count as weight for that until they are freed; see kv_garbage.h.
#pragma once

#include <bit>
#include <cstdint>
#include <span>

#include "dataplane/prefetch.h"
#include "services/kv/eviction/use_records.h"
#include "services/kv/table/kv_directory.h"
#include "services/kv/table/kv_segment_store.h"
#include "statemachine/storage/segment_changes.h"

namespace annulus::statemachine::kv {

class KvIndex {
 public:
  /// What one worker has done to the layout of its classes.
  struct Edits {
    std::uint64_t version = 0;  // changes whenever an entry's segment or bucket may have
    SegmentChanges changes;
    std::uint64_t allocations_since_split = 0;
  };
  /// Where a key is or would be. Stale as soon as its owner's version has changed.
  struct Probe {
    std::uint64_t hash = 0;
    KvSegment* segment = nullptr;  // null: the class is empty
    std::uint32_t home = 0;        // bucket
    std::uint32_t index = 0;       // of the segment in its class
  };

  explicit KvIndex(KvSegmentStore& segments)
      : segments_(segments), directory_(segments.count_max()) {}

  KvDirectory& directory() { return directory_; }
  const KvDirectory& directory() const { return directory_; }
  UseRecords& uses() { return uses_; }
  KvSegment& at(Place place) const { return segments_.get(id_of(place)); }

  [[gnu::always_inline]] Probe locate(std::uint64_t hash) const {
    std::uint32_t index = 0;
    const Place place = directory_.find(hash, index);
    return probe_of(hash, place, index);
  }
  Probe locate(std::uint32_t key_class, std::uint32_t position) const {
    return locate(std::uint64_t{key_class} << 56 | std::uint64_t{position} << 24);
  }
  /// Moves `probe` to where the key is, if it is anywhere.
  KvSegment::Slot find_slot(Probe& probe, Bytes key) const {
    const KvSegment::Slot slot = find_even_flushed(probe, key);
    if (directory_.has_flushed(class_of(probe.hash))) [[unlikely]] {
      if (slot && probe.segment->is_flushed(*probe.segment->entry(slot))) return {};
    }
    return slot;
  }
  /// A key has at most one entry, flushed or not.
  KvSegment::Slot find_even_flushed(Probe& probe, Bytes key) const {
    if (probe.segment == nullptr) return {};
    // A key that exists is nearly always the first one in its home bucket that has its tag.
    KvBucket& bucket = probe.segment->buckets()[probe.home];
    if (const std::uint32_t mask = bucket.match(tag_of(probe.hash)); mask != 0) {
      const KvSegment::Slot first{&bucket, static_cast<std::uint32_t>(std::countr_zero(mask))};
      if (probe.segment->entry(first)->has_key(key)) [[likely]] {
        return first;
      }
    }
    return find_slot_fully(probe, key);
  }

  /// Prefetching takes two steps: first the bucket, and once that is in the cache, the entry's
  /// first line, or for a write as many lines as `entry_bytes` has.
  static void prefetch_bucket(const Probe& probe) {
    if (probe.segment != nullptr)
      dataplane::prefetch_to_write(&probe.segment->buckets()[probe.home]);
  }
  static void prefetch_entry(const Probe& probe, std::uint32_t entry_bytes) {
    if (const std::byte* const entry = prefetch_head(probe)) prefetch_tail(entry, entry_bytes);
  }
  /// Returns where the key's entry probably is, or null. Only prefetch_tail() may use that.
  static const std::byte* prefetch_head(const Probe& probe) {
    if (probe.segment == nullptr) return nullptr;
    const KvBucket& bucket = probe.segment->buckets()[probe.home];
    const std::uint32_t mask = bucket.match(tag_of(probe.hash));
    if (mask == 0) return nullptr;
    const KvEntry* const entry = probe.segment->entry(bucket.offset[std::countr_zero(mask)]);
    dataplane::prefetch_to_write(entry);
    return reinterpret_cast<const std::byte*>(entry);
  }
  static void prefetch_tail(const std::byte* entry, std::uint32_t entry_bytes) {
    const std::byte* const end = entry + entry_bytes;
    entry -= reinterpret_cast<std::uintptr_t>(entry) % 64;
    while ((entry += 64) < end) dataplane::prefetch_to_write(entry);
  }

  /// Returns a block for the entry of a key, whose present slot, if any, is `slot`. It creates,
  /// compacts or splits a segment if it must, and updates `probe` and `slot`. A segment with
  /// FlushMarks is left as it is, and the result is then 0 if it has no room.
  SlabOffset allocate(Edits& edits, Probe& probe, KvSegment::Slot& slot, Bytes key, SlabSize size);
  /// Merges the segment of `probe`, which has shrunk, with a neighbour if they are empty enough.
  void merge_around(Edits& edits, const Probe& probe);
  /// Merges segment `index` of a class with the next one if they fill half a segment at most, and
  /// neither has FlushMarks.
  bool merge_with_next(Edits& edits, std::uint32_t key_class, std::uint32_t index);
  /// The class is being loaded, and is going to weigh so much. It then splits at once into the
  /// segments that it will need, instead of copying its entries again and again.
  void begin_load(std::uint32_t key_class, std::int64_t weight) {
    directory_.load_plan(key_class) = {.weight = weight};
  }
  /// Merges the segments that have turned out not to be needed.
  void end_load(Edits& edits, std::uint32_t key_class);
  /// Makes an installed segment the last of its class. Returns false if its range does not follow.
  bool append(SegmentId id);

 private:
  /// A segment that is to be built.
  struct Part {
    std::uint32_t first_position = 0;
    std::uint32_t average_entry_bytes = 0;
    std::uint32_t bucket_count_max = 0;
  };

  [[gnu::noinline]] KvSegment::Slot find_slot_fully(Probe& probe, Bytes key) const;
  Probe probe_of(std::uint64_t hash, Place place, std::uint32_t index) const {
    if (place == kNoPlace) return {hash, nullptr, 0, 0};
    return {hash, &at(place),
            KvSegment::home_of(position_of(hash), tag_of(hash), buckets_of(place)), index};
  }
  KvSegment& at(SegmentId id) const { return segments_.get(id); }
  std::span<const Place> places(std::uint32_t key_class) const {
    return directory_.places(key_class);
  }
  SegmentId create(std::uint32_t key_class, std::uint32_t first, std::uint32_t last,
                   std::uint32_t average_entry_bytes, std::uint32_t bucket_count_max);
  void compact(std::uint32_t key_class, std::uint32_t index, SlabSize wanted);
  bool split(std::uint32_t key_class, std::uint32_t index);
  static Part part_of(const KvSegment& segment, std::uint32_t first_position);
  bool split_as_planned(std::uint32_t key_class, std::uint32_t index);
  std::uint64_t granules_to_left(std::uint32_t key_class, std::uint32_t index) const;
  bool share_with_neighbour(std::uint32_t key_class, std::uint32_t index);
  bool share(std::uint32_t key_class, std::uint32_t index, std::uint32_t neighbour);
  void split_into_siblings(std::uint32_t key_class, std::uint32_t index);
  void rebuild(std::uint32_t key_class, std::uint32_t index, std::uint32_t count,
               std::span<const Part> parts);
  bool merge(std::uint32_t key_class, std::uint32_t index);

  KvSegmentStore& segments_;
  KvDirectory directory_;
  UseRecords uses_{segments_};
};

}  // namespace annulus::statemachine::kv
