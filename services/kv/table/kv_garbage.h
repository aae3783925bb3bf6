// Frees what commands have removed without touching it: the trees of deleted keys, and the entries
// of flushed databases. Ticks and writes free both by the rules of table_trees.h, except that a
// write also pays for the segments in which it looks for flushed entries.
//
// FLUSHDB takes the totals of its key space off each class, and notes in each segment's FlushMarks
// how far its heap is used. Entries of that space below the mark are absent from then on, and new
// ones are placed above it. The marks are stored with the segment, but they are not hashed, and
// each replica frees the entries at its own pace. So none of this counts as the work of a script.
#pragma once

#include <cstdint>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// An upper bound on what the garbage weighs. It may be stale for the classes of other owners.
inline std::int64_t garbage_weight(const KvTable& table) {
  return table.trees().garbage_weight() + table.directory().flushed_weight();
}

/// For KvTable::clear(): turns the entries of a class that are not in `kept` into garbage.
void flush_entries(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class, SpaceMask kept);

/// Frees one short step of the garbage in all of `classes` together.
void collect_garbage(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes);
/// Frees garbage in `classes` for a write that added `weight`. Returns how much is paid for.
std::int64_t reclaim_garbage(KvTable& table, KvTable::Owner& owner, const ClassSet& classes,
                             std::int64_t weight);
void free_all_flushed(KvTable& table, KvTable::Owner& owner, const ClassSet& classes);

// These two move no other entry, and leave the freeing of trees for later.
/// Frees the flushed entry of a key that is absent, if there is one.
void free_flushed_key(KvTable& table, KvTable::Probe probe, Bytes key);
/// Frees some flushed entries of a segment, and removes its marks after the last. Returns what the
/// step counts as: the weight that it has freed without that of trees, or a price for its search.
std::int64_t free_flushed_entries(KvTable& table, KvSegment& segment);

}  // namespace annulus::statemachine::kv
