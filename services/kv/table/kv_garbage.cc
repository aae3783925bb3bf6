#include "services/kv/table/kv_garbage.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine::kv {
namespace {

/// Freeing this much takes about half a million instructions for the smallest entries.
constexpr std::int64_t kFlushedWeightPerStep = kSegmentBytes;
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

/// Returns true if the pass over the class has ended before the budget did.
bool continue_pass(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class,
                   std::int64_t& budget) {
  KvIndex& index = table.index();
  std::uint32_t& at = index.directory().flush_cursor(key_class);
  while (at < table.directory().places(key_class).size()) {
    if (budget <= 0) return false;
    KvSegment& segment = index.at(table.directory().places(key_class)[at]);
    if (segment.has_flush_marks()) {
      budget -= std::max(free_flushed_entries(table, segment), kWeightOfWalk);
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
  const std::int64_t weight =
      directory.take_off_spaces(key_class, kept, table.watches().computed_hash(key_class));
  owner.weight -= weight;
  owner.discarded += weight;
  table.expiries().clear(key_class, kept);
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
  std::int64_t budget = kFlushedWeightPerStep;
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
  // A segment is far more than most writes have to free, so the following ones get the surplus.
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
  Freed freed;
  bool is_complete = true;
  segment.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
    if (!segment.is_flushed(entry)) return;
    is_complete = freed.weight - freed.tree_weight < 2 * kFlushedWeightPerStep;
    if (is_complete) free_entry(table, segment, slot, freed);
  });
  if (is_complete) segment.flush_marks() = {};
  table.index().directory().add_flushed_weight(segment.common.key_class,
                                               -freed.weight - (is_complete ? 1 : 0));
  return freed.weight - freed.tree_weight;
}

}  // namespace annulus::statemachine::kv
