#include "services/kv/table/kv_audit.h"

#include <algorithm>
#include <utility>

#include "services/kv/collections/tree_check.h"
#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {
namespace {

/// Estimates the instructions that recomputing the hash of an entry takes.
std::int64_t audit_cost(const KvEntry& entry, std::uint64_t tree_weight_max) {
  const TreeHead* const tree = entry.tree();
  const bool is_walked = tree != nullptr && tree->weight <= tree_weight_max;
  const std::uint64_t walk = is_walked ? 2 * tree->weight + 180 * tree->count : 0;
  return 130 + (entry.key_bytes() + entry.value_bytes()) / 2 + static_cast<std::int64_t>(walk);
}

/// Returns the end of the positions of `segment`, at or above `from`, that the budget pays for.
/// Keys are hashed, so their cost is spread evenly. That does not hold for a few costly ones, each
/// of which therefore ends a step. It takes at least one position.
std::uint64_t take_positions(const KvSegment& segment, std::uint64_t from,
                             std::uint64_t tree_weight_max, std::int64_t& budget) {
  constexpr std::int64_t kSkipCost = 50;
  constexpr std::int64_t kCostlyEntry = 400'000;
  const std::uint64_t begin = std::max<std::uint64_t>(from, segment.first_position);
  std::uint64_t width = std::uint64_t{segment.last_position} + 1 - begin;
  std::uint64_t first_costly = UINT64_MAX;
  std::int64_t cost = 0;
  segment.for_each([&](const KvEntry& entry, std::uint16_t) {
    if (entry.position < begin) return;
    const std::int64_t its =
        segment.is_flushed(entry) ? kSkipCost : audit_cost(entry, tree_weight_max);
    if (its < kCostlyEntry) {
      cost += its;
    } else {
      first_costly = std::min<std::uint64_t>(first_costly, entry.position);
    }
  });
  const std::int64_t paid = std::min(cost, std::max<std::int64_t>(budget, 0));
  budget -= paid;
  if (paid != cost) {
    const double share = static_cast<double>(paid) / static_cast<double>(cost);
    width =
        std::max<std::uint64_t>(1, static_cast<std::uint64_t>(share * static_cast<double>(width)));
  }
  if (first_costly >= begin + width) return begin + width;
  budget = 0;
  return first_costly + 1;
}

/// An entry whose tree does not match is left out, so that the hashes differ.
void add_recomputed_hash(const KvTable& table, const KvEntry& entry, TreeCheck& trees,
                         std::uint64_t tree_weight_max, ContentHash& sum) {
  const TreeHead* const tree = entry.tree();
  const bool is_walked = tree != nullptr && tree->weight <= tree_weight_max;
  if (is_walked && !trees.matches(*tree, entry.type() == KvType::kList)) return;
  sum.add(entry.computed_hash(table.pieces().computed_hash(entry.first_piece())));
}

ContentHash hash_beside_entries(const KvTable& table, std::uint32_t key_class) {
  ContentHash hash = table.watches().computed_hash(key_class);
  if (key_class == kClockClass) hash += table.clocks().hash();
  return hash;
}

}  // namespace

ContentHash recompute_class_hash(const KvTable& table, std::uint32_t key_class,
                                 std::uint64_t tree_weight_max) {
  ContentHash hash = hash_beside_entries(table, key_class);
  TreeCheck trees(table.trees()[key_class].heap());
  for (const SegmentId id : table.segments().segments_of(key_class)) {
    const KvSegment& segment = table.segments().get(id);
    if (segment.kind != KvSegmentKind::kEntries) continue;
    segment.for_each_live([&](const KvEntry& entry) {
      add_recomputed_hash(table, entry, trees, tree_weight_max, hash);
    });
  }
  return hash;
}

std::optional<ContentHash> KvAudit::step(const KvTable& table, std::uint32_t key_class,
                                         std::int64_t& budget, std::uint64_t tree_weight_max) {
  const KvClass* const state = &table.directory().state(key_class);
  if (std::exchange(audited_, state) != state) progress_ = {};
  // Segments may have merged since the last step, so the first one can begin below the position.
  const std::uint64_t from = progress_.next_position;
  const std::span<const Place> places = table.directory().places(key_class);
  const auto is_passed = [&](Place place) { return table.index().at(place).last_position < from; };
  TreeCheck trees(table.trees()[key_class].heap());
  for (auto place = std::ranges::partition_point(places, is_passed); place != places.end();
       ++place) {
    const KvSegment& segment = table.index().at(*place);
    // Segments that share one position are audited in one step.
    if (budget <= 0 && segment.first_position >= progress_.next_position) return std::nullopt;
    const std::uint64_t end = take_positions(segment, from, tree_weight_max, budget);
    segment.for_each_live([&](const KvEntry& entry) {
      if (entry.position < from || entry.position >= end) return;
      add_recomputed_hash(table, entry, trees, tree_weight_max, progress_.sum_for(entry));
    });
    progress_.next_position = end;
    if (end <= segment.last_position) return std::nullopt;
  }
  audited_ = nullptr;
  ContentHash hash = hash_beside_entries(table, key_class);
  for (const ContentHash& sum : progress_.sums) hash += sum;
  return hash;
}

void KvAudit::on_flushed(const KvClass& key_class, SpaceMask kept) {
  if (&key_class != audited_) return;
  for (std::uint8_t space = 0; space < kKeySpaces; ++space) {
    if ((kept & mask_of_space(space)) == 0) progress_.sums[space] = {};
  }
}

}  // namespace annulus::statemachine::kv
