#include "services/kv/table/kv_garbage.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine::kv {
namespace {

/// A step ends when it has seen about so many entries, or has freed so much.
constexpr std::uint32_t kFlushedEntriesPerStep = 512;
constexpr std::int64_t kFlushedWeightPerStep = 2 * kSegmentBytes;
/// Looking at a segment counts as this much, however little of it was flushed. So writes of a
/// quarter of the segments' size pay for a whole pass, which bounds the garbage that they can add.
constexpr std::int64_t kWeightOfWalk = kSegmentBytes / 2;

struct Freed {
  std::int64_t weight = 0;
  std::int64_t tree_weight = 0;  // It is part of `weight`, and is still garbage.
};

void free_entry(KvTable& table, KvSegment& segment, const KvSegment::Slot& slot, Freed& freed) {
  const std::uint32_t key_class = segment.common.key_class;
  const KvEntry& entry = *segment.entry(slot);
  freed.weight += entry_weight(entry);
  freed.tree_weight += tree_weight(entry.tree());
  if (entry.tree() != nullptr) table.trees()[key_class].discard_later(*entry.tree());
  if (PieceRef first_piece = entry.first_piece(); first_piece != kNoPiece) {
    KvPieces::Room& room = table.index().directory().state(key_class).pieces;
    table.pieces().resize(room, key_class, entry.key_span(), first_piece, 0);
  }
  segment.remove(slot, slot.bucket->tag[slot.index], entry_size(entry));
}

/// Returns false if the step has freed enough before the end of the bucket.
bool free_bucket(KvTable& table, KvSegment& segment, std::uint32_t index, Freed& freed) {
  KvBucket& bucket = segment.buckets()[index];
  for (std::uint32_t i = 0; i < KvBucket::kSlots; ++i) {
    if (bucket.tag[i] == 0 || !segment.is_flushed(*segment.entry(bucket.offset[i]))) continue;
    if (freed.weight - freed.tree_weight >= kFlushedWeightPerStep) return false;
    free_entry(table, segment, {&bucket, i}, freed);
  }
  return true;
}

/// Starts to load the entries of a step that begins at bucket `first`, and returns where it ends.
std::uint32_t prefetch_step(const KvSegment& segment, std::uint32_t first) {
  std::uint32_t end = first;
  for (std::uint32_t seen = 0; end < segment.bucket_count && seen < kFlushedEntriesPerStep; ++end) {
    const KvBucket& bucket = segment.buckets()[end];
    for (std::uint32_t i = 0; i < KvBucket::kSlots; ++i) {
      if (bucket.tag[i] == 0) continue;
      dataplane::prefetch_to_write(segment.entry(bucket.offset[i]));
      ++seen;
    }
  }
  return end;
}

/// Returns true if the pass over the class has ended before the budget did.
bool continue_pass(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class,
                   std::int64_t& budget) {
  KvIndex& index = table.index();
  std::uint32_t& at = index.directory().flush_cursor(key_class).index;
  while (at < table.directory().places(key_class).size()) {
    if (budget <= 0) return false;
    KvSegment& segment = index.at(table.directory().places(key_class)[at]);
    if (segment.has_flush_marks()) {
      budget -= free_flushed_entries(table, segment);
      if (segment.has_flush_marks()) continue;
      index.merge_with_next(owner, key_class, at);
      if (at > 0 && index.merge_with_next(owner, key_class, at - 1)) continue;
    }
    ++at;
  }
  at = 0;
  return true;
}

/// It goes on where it has stopped, because each flush marks the first segments again.
void free_flushed(KvTable& table, KvTable::Owner& owner, const ClassSet& classes,
                  std::int64_t& budget) {
  const std::uint32_t first = owner.flush_cursor;
  for (std::uint32_t i = 0; i <= kKeyClasses && budget > 0; ++i) {
    const std::uint32_t key_class = (first + i) % kKeyClasses;
    if (!classes[key_class] || !table.directory().has_flushed(key_class)) continue;
    const bool has_ended = continue_pass(table, owner, key_class, budget);
    if (classes.count() > 1) owner.flush_cursor = key_class + (has_ended ? 1 : 0);
  }
}

}  // namespace

void flush_entries(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class, SpaceMask kept) {
  KvDirectory& directory = table.index().directory();
  const std::uint32_t expiring = directory.state(key_class).expiring;
  const std::int64_t weight =
      directory.take_off_spaces(key_class, kept, table.watches().computed_hash(key_class));
  owner.weight -= weight;
  owner.expiring -= expiring - directory.state(key_class).expiring;
  owner.discarded += weight;
  table.expiries().clear(key_class, kept);
  directory.flush_cursor(key_class).bucket = 0;
  std::int64_t newly_marked = 0;
  for (const Place place : directory.places(key_class)) {
    KvSegment& segment = table.index().at(place);
    table.segments().before_write(&segment);
    FlushMarks& marks = segment.flush_marks();
    newly_marked += 1 - std::exchange(marks.is_set, 1);
    for (std::uint8_t space = 0; space < kKeySpaces; ++space) {
      if ((kept & mask_of_space(space)) != 0) continue;
      marks.top[space] = static_cast<SlabOffset>(segment.heap.top);
    }
  }
  directory.add_flushed_weight(key_class, weight + newly_marked);
}

void collect_garbage(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes) {
  table.trees().collect(classes);
  if (table.directory().flushed_weight() == 0) return;
  ClassSet set;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) set.set(c);
  std::int64_t budget = 1;  // The first step uses it up.
  free_flushed(table, owner, set, budget);
}

void free_all_flushed(KvTable& table, KvTable::Owner& owner, const ClassSet& classes) {
  if (table.directory().flushed_weight() == 0) return;
  std::int64_t budget = INT64_MAX;
  // A pass that was under way does not reach the first segments of its class.
  for (int pass = 0; pass < 2; ++pass) free_flushed(table, owner, classes, budget);
}

std::int64_t reclaim_garbage(KvTable& table, KvTable::Owner& owner, const ClassSet& classes,
                             std::int64_t weight) {
  const std::int64_t paid =
      table.trees().garbage_weight() == 0 ? 0 : table.trees().reclaim(classes, weight);
  if (paid >= weight || table.directory().flushed_weight() == 0) return paid;
  // A step is far more than most writes have to free, so the following ones get the surplus.
  std::int64_t budget = 2 * (weight - paid) - owner.freed_ahead;
  free_flushed(table, owner, classes, budget);
  owner.freed_ahead = std::max<std::int64_t>(-budget, 0);
  return weight - std::max<std::int64_t>(budget, 0) / 2;
}

[[gnu::noinline]] void free_flushed_key(KvTable& table, KvTable::Probe probe, Bytes key) {
  const KvSegment::Slot slot = table.index().find_even_flushed(probe, key);
  if (!slot) return;
  table.segments().before_write(probe.segment);
  Freed freed;
  free_entry(table, *probe.segment, slot, freed);
  table.index().directory().add_flushed_weight(class_of(probe.hash), -freed.weight);
}

[[gnu::noinline]] std::int64_t free_flushed_entries(KvTable& table, KvSegment& segment) {
  table.segments().before_write(&segment);
  KvDirectory& directory = table.index().directory();
  KvDirectory::FlushCursor& cursor = directory.flush_cursor(segment.common.key_class);
  const SegmentId id = table.segments().id_at(&segment);
  if (std::exchange(cursor.segment, id) != id) cursor.bucket = 0;
  const std::uint32_t first = cursor.bucket;
  const std::uint32_t end = prefetch_step(segment, first);
  Freed freed;
  while (cursor.bucket < end && free_bucket(table, segment, cursor.bucket, freed)) ++cursor.bucket;
  const bool is_complete = cursor.bucket == segment.bucket_count;
  if (is_complete) segment.flush_marks() = {};
  directory.add_flushed_weight(segment.common.key_class, -freed.weight - (is_complete ? 1 : 0));
  return std::max(freed.weight - freed.tree_weight,
                  kWeightOfWalk * (cursor.bucket - first) / segment.bucket_count);
}

}  // namespace annulus::statemachine::kv
