// All entries of the B-tree service: segments, each a root with its leaves, and for each key class
// the directory over its segments, which is rebuilt from the segments' headers.
//
// A segment holds a range of keys within one key class. A full one is compacted, or its upper half
// moves to a new one (an ascending load starts a new one instead); neighbours in a class that
// together fill less than half of one merge. What touches different classes may run on several
// cores at a time.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "dataplane/prefetch.h"
#include "services/btree/btree_directory.h"
#include "services/btree/btree_segment.h"
#include "statemachine/segment.h"
#include "statemachine/storage/segment_changes.h"

namespace annulus::statemachine::btree {

class BtreeTree {
 public:
  /// `weight_max`: what all entries weigh at most.
  BtreeTree(std::uint8_t service, std::uint64_t weight_max);

  /// Where a key is or would be, found in steps, between which others may prefetch what the next
  /// one reads: seek_segment, prefetch_root, seek_group (prefetches), seek_leaf, prefetch_leaf.
  /// `current()` tells whether it still holds.
  struct Cursor {
    std::uint64_t key = 0;
    KeyClass* key_class = nullptr;
    BtreeSegment* segment = nullptr;  // null: its class has none
    std::uint32_t index = 0;          // of the segment in the directory
    std::uint32_t group = 0;
    std::uint32_t leaf_index = 0;
    std::uint32_t structure = 0;
    Leaf* leaf = nullptr;
    std::uint32_t version = 0;

    void prefetch_root() const;
    void seek_group();
    void seek_leaf();
    void prefetch_leaf() const;
    bool current() const {
      return version == key_class->version &&
             (segment == nullptr || structure == segment->structure);
    }
  };
  void seek_segment(Cursor& cursor);
  Cursor locate(std::uint64_t key) {
    Cursor cursor{.key = key};
    seek_segment(cursor);
    cursor.seek_group();
    cursor.seek_leaf();
    return cursor;
  }

  /// The value of the cursor's key; false if it is absent. The cursor is current.
  bool find(const Cursor& cursor, Bytes& value) const;

  /// What an entry weighs.
  static constexpr std::uint32_t weight_of(std::size_t value_bytes) {
    const auto bytes = static_cast<std::uint32_t>(value_bytes);
    return 32 + (bytes > kInlineBytes ? block_size(bytes).granules * kGranuleBytes : 0);
  }
  /// Of all entries.
  std::uint64_t weight() const;

  /// What a worker keeps for itself beside its classes.
  struct Owner {
    /// By how much the entries may weigh more: its share of that. Below zero where it has stored
    /// more than it has removed.
    std::int64_t room = 0;
    SegmentChanges changes;
  };
  enum class Stored : std::uint8_t { kNew, kReplaced, kNoSpace };
  Stored store(Owner& owner, Cursor cursor, Bytes value);
  /// False if the key is absent.
  bool remove(Owner& owner, const Cursor& cursor);
  /// Removes every key, while nobody else uses the tree.
  void clear(Owner& owner);
  /// Removes the keys of one class.
  void clear(Owner& owner, std::uint32_t key_class);

  /// Calls `visit(segment, leaf, first, last)` for the runs of entries [first, last) with keys from
  /// the cursor's to `last_key`, in order, until it returns false. Prefetches leaves ahead.
  template <typename Visit>
  void scan(const Cursor& from, std::uint64_t last_key, Visit&& visit) const;
  std::uint64_t count(const Cursor& from, std::uint64_t last_key) const;

  SegmentStore& segments() { return segments_; }
  const KeyClass& key_class(std::uint32_t number) const { return classes_[number]; }
  /// Reads an installed segment, so that load() only has to look at its header.
  void check(SegmentId id);
  /// Checks all segments of the store, and rebuilds every class from them.
  Status rebuild();
  /// Checks `ids`, and makes the class consist of them. It does not read the class's previous
  /// segments, and touches no other class. After a failure the class has no keys.
  Status load(Owner& owner, std::uint32_t key_class, std::span<const SegmentId> ids);
  void hashes(std::span<ContentHash> per_class) const;
  void recompute_hashes(std::span<ContentHash> per_class) const;
  ContentHash recompute_hash(std::uint32_t key_class) const;

 private:
  /// The entries of a segment.
  struct Sum {
    ContentHash hash;
    std::uint64_t weight = 0;
  };

  BtreeSegment& at(SegmentId id) { return *reinterpret_cast<BtreeSegment*>(segments_.at(id)); }
  BtreeSegment& at(SegmentId id) const {
    return *reinterpret_cast<BtreeSegment*>(const_cast<std::byte*>(segments_.at(id)));
  }
  BtreeSegment& segment(const KeyClass& of, std::uint32_t index) const { return at(of.ids[index]); }

  std::span<KeyClass> classes() const { return {classes_.get(), kKeyClasses}; }
  std::uint32_t number(const KeyClass& of) const {
    return static_cast<std::uint32_t>(&of - classes_.get());
  }
  /// The first class from `from` to `last` that has segments; null if none does.
  const KeyClass* next_used(std::uint32_t from, std::uint32_t last) const;
  void add_first_segment(KeyClass& of, SegmentId id);
  Status adopt_segments(KeyClass& of, std::span<const SegmentId> ids);
  std::uint64_t count_in(const KeyClass& of, std::uint32_t index, std::uint64_t first_key,
                         std::uint64_t last_key) const;
  template <typename Visit>
  bool scan_segment(const BtreeSegment& segment, std::uint32_t leaf_index, std::uint64_t first_key,
                    std::uint64_t last_key, Visit&& visit) const;

  void replace(Owner& owner, const Cursor& cursor, std::uint32_t position, std::uint64_t word,
               Bytes value);
  void make_room(Owner& owner, const Cursor& cursor, std::uint32_t granules);
  void compact(KeyClass& of, std::uint32_t index);
  void split(KeyClass& of, std::uint32_t index);
  void merge_around(Owner& owner, KeyClass& of, std::uint32_t index);
  bool merge(KeyClass& of, std::uint32_t index);
  SegmentId create(std::uint64_t first, std::uint64_t last);
  void forget(Owner& owner, KeyClass& of);

  const std::uint64_t weight_max_;
  SegmentStore segments_;
  PlaceMemory places_;
  std::unique_ptr<KeyClass[]> classes_;
  // A bit for each class: whether it has segments. Owners share the words, but write a bit only
  // with a class's first segment: those stay until it is cleared.
  std::vector<std::atomic<std::uint64_t>> used_;
  std::vector<std::optional<Sum>> checked_;  // by id, from check() until load(), if it is sound
};

/// False at the end of the range, or when `visit` says so.
template <typename Visit>
bool BtreeTree::scan_segment(const BtreeSegment& segment, std::uint32_t leaf_index,
                             std::uint64_t first_key, std::uint64_t last_key, Visit&& visit) const {
  constexpr std::uint32_t kAhead = 3;  // leaves
  for (; leaf_index < segment.leaf_count; ++leaf_index) {
    if (leaf_index + kAhead < segment.leaf_count) {
      const auto* ahead = reinterpret_cast<const std::byte*>(&segment.leaf(leaf_index + kAhead));
      for (std::size_t line = 0; line < sizeof(Leaf); line += 64)
        dataplane::prefetch_to_read(ahead + line);
    }
    const Leaf& leaf = segment.leaf(leaf_index);
    const std::uint32_t first = leaf.lower_bound(first_key);
    std::uint32_t last = leaf.count;
    const bool end = leaf.count > 0 && leaf.keys[leaf.count - 1] >= last_key;
    if (end) {
      last = leaf.lower_bound(last_key);
      last += leaf.holds(last, last_key) ? 1 : 0;
    }
    if (first < last && !visit(segment, leaf, first, last)) return false;
    if (end) return false;
  }
  return true;
}

template <typename Visit>
void BtreeTree::scan(const Cursor& from, std::uint64_t last_key, Visit&& visit) const {
  const std::uint32_t last_class = class_of(last_key);
  const KeyClass* of = from.key_class;
  std::uint32_t index = from.index;
  std::uint32_t leaf_index = from.leaf_index;
  while (of != nullptr) {
    for (; index < of->size; ++index, leaf_index = 0) {
      const BtreeSegment& segment = this->segment(*of, index);
      if (index + 1 < of->size) dataplane::prefetch_to_read(this->segment(*of, index + 1).children);
      if (!scan_segment(segment, leaf_index, from.key, last_key, visit)) return;
      if (segment.last_key >= last_key) return;
    }
    of = next_used(number(*of) + 1, last_class);
    index = leaf_index = 0;
  }
}

}  // namespace annulus::statemachine::btree
