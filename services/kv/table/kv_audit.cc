#include "services/kv/table/kv_audit.h"

#include <algorithm>
#include <utility>

#include "services/kv/collections/tree_check.h"
#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {
namespace {

/// An entry that takes so many instructions ends a step. If it has a tree, that gets further steps.
constexpr std::int64_t kCostlyEntry = 400'000;

/// Estimates the instructions that recomputing the hash of an entry takes.
std::int64_t audit_cost(const KvEntry& entry) {
  const TreeHead* const tree = entry.tree();
  const std::uint64_t walk = tree != nullptr ? 2 * tree->weight + 180 * tree->count : 0;
  return 130 + (entry.key_bytes() + entry.value_bytes()) / 2 + static_cast<std::int64_t>(walk);
}

/// Returns the end of the positions of `segment`, at or above `from`, that the budget pays for.
/// Keys are hashed, so their cost is spread evenly. That does not hold for a few costly ones, each
/// of which therefore ends a step. It takes at least one position.
std::uint64_t take_positions(const KvSegment& segment, std::uint64_t from, std::int64_t& budget) {
  constexpr std::int64_t kSkipCost = 50;
  // A step goes through the whole segment twice, however few of its entries it hashes.
  constexpr std::int64_t kScanCost = 40;
  const std::uint64_t begin = std::max<std::uint64_t>(from, segment.first_position);
  std::uint64_t width = std::uint64_t{segment.last_position} + 1 - begin;
  std::uint64_t first_costly = UINT64_MAX;
  std::int64_t cost = 0;
  std::int64_t scanned = 0;
  segment.for_each([&](const KvEntry& entry, std::uint16_t) {
    ++scanned;
    if (entry.position < begin) return;
    const std::int64_t its = segment.is_flushed(entry) ? kSkipCost : audit_cost(entry);
    if (its < kCostlyEntry) {
      cost += its;
    } else {
      first_costly = std::min<std::uint64_t>(first_costly, entry.position);
    }
  });
  const std::int64_t paid = std::min(cost, std::max<std::int64_t>(budget, 0));
  budget -= paid + scanned * kScanCost;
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

/// Only keys with the same position can have their large trees in one step.
void KvAudit::add_entry(KvTable& table, std::uint32_t key_class, const KvEntry& entry,
                        TreeCheck& trees) {
  const bool is_deferred =
      entry.tree() != nullptr && audit_cost(entry) >= kCostlyEntry && !large_tree_.is_running();
  if (is_deferred) {
    large_tree_.begin(table.trees()[key_class].heap(), *entry.tree(),
                      entry.type() == KvType::kList);
  }
  add_recomputed_hash(table, entry, trees, is_deferred ? 0 : UINT64_MAX, progress_.sum_for(entry));
}

std::optional<ContentHash> KvAudit::step(KvTable& table, std::uint32_t key_class,
                                         std::int64_t& budget) {
  const KvClass* const state = &table.directory().state(key_class);
  if (std::exchange(audited_, state) != state) {
    progress_ = {};
    large_tree_.cancel();
    has_damaged_tree_ = false;
  }
  const PageHeap& heap = table.trees()[key_class].heap();
  if (large_tree_.is_running()) {
    // The tree may have been renamed to a key that this step has yet to reach. Its pages must not
    // look shared then, so it has a check of its own.
    TreeCheck chains(heap);
    has_damaged_tree_ |= !large_tree_.step(chains, budget);
  }
  if (large_tree_.is_running()) return std::nullopt;
  TreeCheck trees(heap);
  // Segments may have merged since the last step, so the first one can begin below the position.
  const std::uint64_t from = progress_.next_position;
  const std::span<const Place> places = table.directory().places(key_class);
  const auto is_passed = [&](Place place) { return table.index().at(place).last_position < from; };
  for (auto place = std::ranges::partition_point(places, is_passed); place != places.end();
       ++place) {
    const KvSegment& segment = table.index().at(*place);
    // Segments that share one position are audited in one step.
    if (budget <= 0 && segment.first_position >= progress_.next_position) return std::nullopt;
    const std::uint64_t end = take_positions(segment, from, budget);
    segment.for_each_live([&](const KvEntry& entry) {
      if (entry.position < from || entry.position >= end) return;
      add_entry(table, key_class, entry, trees);
    });
    progress_.next_position = end;
    if (end <= segment.last_position) return std::nullopt;
  }
  if (large_tree_.is_running()) return std::nullopt;
  audited_ = nullptr;
  ContentHash hash = hash_beside_entries(table, key_class);
  if (has_damaged_tree_) hash.add(0);  // The hashes then differ.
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
