// What the table does when segments were installed from outside: checks them, and finds out again
// what it keeps beside them.
#include <algorithm>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "statemachine/services/kv/collections/tree_check.h"
#include "statemachine/services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

namespace {
/// Whether `segment` may come after `before` in the directory.
bool follows(const KvSegment& before, const KvSegment& segment) {
  if (segment.first_position == before.first_position) {
    return before.last_position == before.first_position;  // siblings
  }
  return segment.first_position == std::uint64_t{before.last_position} + 1;
}

Error too_little_memory() {
  return Error{"the key-value store holds more than this replica's memory_mb: raise that setting"};
}
}  // namespace

Error KvTable::damaged(SegmentId id) const {
  return Error{"key-value segment " + std::to_string(static_cast<std::uint32_t>(id)) +
               " of class " + std::to_string(at(id).common.key_class) + " is damaged"};
}

KvTable::Sum KvTable::sum_of(SegmentId id) const {
  Sum sum;
  if (kind_of(id) != KvSegmentKind::kEntries) return sum;
  at(id).for_each([&sum](const KvEntry& entry, std::uint16_t) {
    sum.hash.add(entry.hash);
    sum.weight += weight_of(entry);
    sum.pieces += entry.pieces();
    sum.expiring += entry.expires() ? 1 : 0;
    sum.has_other_spaces |= space_of(as_text(entry.key_span())) != 0;
    sum.trees += entry.tree() != nullptr ? 1 : 0;
  });
  return sum;
}

Status KvTable::check(SegmentId id) {
  if (at(id).common.key_class >= kKeyClasses || !sound_segment(segments_.at(id), by_tag_)) {
    return damaged(id);
  }
  // No state within the limit fills the store, and the next segment could not be installed.
  if (segments_.count() == segments_.count_max()) return too_little_memory();
  checked_[static_cast<std::uint32_t>(id)] = sum_of(id);
  return {};
}

Status KvTable::rebuild(std::int64_t& weight) {
  const Status status = rebuild_classes(weight);
  std::fill_n(&checked_[0], segments_.id_end(), std::nullopt);
  return status;
}

Status KvTable::rebuild_classes(std::int64_t& weight) {
  directory_.clear();
  watch_tables_.fill(nullptr);
  trees_.clear();
  weight = 0;
  std::optional<SegmentId> clock;
  std::vector<std::vector<SegmentId>> classes(kKeyClasses);
  for (std::uint32_t i = 0; i < segments_.id_end(); ++i) {
    const SegmentId id{i};
    if (!segments_.live(id)) continue;
    if (!checked_[i]) {
      const Status status = check(id);
      if (!status.ok()) return status;
    }
    if (!is_clock(id)) {
      classes[at(id).common.key_class].push_back(id);
    } else if (std::exchange(clock, id)) {
      return Error{"the key-value service's state has two clocks"};
    }
  }
  adopt_clock(clock);
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    update_watched(c);
    if (const Status status = adopt_class(c, classes[c], weight); !status) return status;
  }
  return {};
}

Status KvTable::load_class(Owner& owner, std::uint32_t key_class,
                           std::span<const SegmentId> segments, const KvClassClock& clock,
                           const KvSharedCounts& counts) {
  owner.weight -= directory_.weight(key_class);
  ++owner.version;
  directory_.clear(key_class);
  trees_[key_class].clear();
  watch_tables_[key_class] = nullptr;
  clocks_[key_class] = clock;
  shared_counts_[key_class] = counts;
  update_watched(key_class);
  if (key_class == main_clock_class_) store_clock();
  std::int64_t weight = 0;
  Status status = adopt_class(key_class, segments, weight);
  // Even after a failure, because the next call subtracts it.
  owner.weight += directory_.weight(key_class);
  return status;
}

Status KvTable::adopt_class(std::uint32_t key_class, std::span<const SegmentId> segments,
                            std::int64_t& weight) {
  std::vector<SegmentId> of_entries;
  std::vector<SegmentId> of_pieces;
  std::vector<SegmentId> of_long_values;
  std::vector<SegmentId> of_pages;
  for (const SegmentId id : segments) {
    if (!checked_[static_cast<std::uint32_t>(id)] || is_clock(id) ||
        segments_.key_class(id) != key_class) {
      return damaged(id);
    }
    if (kind_of(id) == KvSegmentKind::kEntries) {
      of_entries.push_back(id);
      continue;
    }
    checked_[static_cast<std::uint32_t>(id)].reset();
    if (kind_of(id) == KvSegmentKind::kPages) {
      of_pages.push_back(id);
    } else if (kind_of(id) != KvSegmentKind::kWatches) {
      of_pieces.push_back(id);
    } else if (!adopt_watch_table(id)) {
      return Error{"key class " + std::to_string(key_class) + " has two tables of watched keys"};
    }
  }
  std::vector<ClassTrees::Tree> trees;
  const Status status = adopt_entries(key_class, of_entries, of_long_values, trees, weight);
  if (!status) return status;
  if (!trees_[key_class].adopt(of_pages, trees)) {
    return Error{"a collection of key class " + std::to_string(key_class) +
                 " is damaged: its pages are missing or do not match its hash"};
  }
  if (weight > with_headroom(reserved_)) return too_little_memory();
  if (!link_pieces(of_long_values, of_pieces)) {
    return Error{
        "key-value segments do not fit together: a long value lacks a piece, or there is "
        "one too many"};
  }
  return {};
}

/// Finds out which of them have values with pieces, and which trees they have.
Status KvTable::adopt_entries(std::uint32_t key_class, std::vector<SegmentId>& of_entries,
                              std::vector<SegmentId>& of_long_values,
                              std::vector<ClassTrees::Tree>& trees, std::int64_t& weight) {
  std::sort(of_entries.begin(), of_entries.end(), [this](SegmentId a, SegmentId b) {
    return std::tuple(at(a).first_position, at(a).last_position) <
           std::tuple(at(b).first_position, at(b).last_position);
  });
  for (const SegmentId id : of_entries) {
    const Sum sum = *std::exchange(checked_[static_cast<std::uint32_t>(id)], std::nullopt);
    if (!append(id, sum)) {
      return Error{"segments of key class " + std::to_string(key_class) +
                   " overlap or leave a gap: some are missing or of another replica"};
    }
    weight += sum.weight;
    if (sum.pieces > 0) of_long_values.push_back(id);
    if (sum.trees == 0 && !sum.has_other_spaces) continue;
    at(id).for_each([&](const KvEntry& entry, std::uint16_t) {
      count_in_space(key_class, entry.key_span(), entry.expires(), 1);
      if (entry.tree() != nullptr) trees.push_back({*entry.tree(), entry.type() == KvType::kList});
    });
  }
  if (!of_entries.empty() && at(of_entries.back()).last_position != ~0u) {
    return Error{"the last segment of key class " + std::to_string(key_class) + " is missing"};
  }
  return {};
}

/// Takes in a segment of entries as the last of its class, if it follows the one before.
bool KvTable::append(SegmentId id, const Sum& sum) {
  const KvSegment& segment = at(id);
  const std::uint32_t key_class = segment.common.key_class;
  const std::span<const Place> before = places(key_class);
  if (before.empty() ? segment.first_position != 0 : !follows(at(id_of(before.back())), segment)) {
    return false;
  }
  directory_.insert(key_class, static_cast<std::uint32_t>(before.size()), place_of(id, segment));
  KvClass& state = directory_.state(key_class);
  state.entries += segment.entry_count;
  state.expiring += sum.expiring;
  state.hash += sum.hash;
  directory_.weight(key_class) += sum.weight;
  return true;
}

/// Gives long values their pieces again. False if one is missing or left over, or a hash is wrong.
bool KvTable::link_pieces(std::span<const SegmentId> of_long_values,
                          std::span<const SegmentId> of_pieces) {
  struct Found {
    std::uint64_t key_hash;
    std::uint32_t index;
    PieceRef ref;  // none once it has found its value
  };
  std::vector<Found> found;
  for (const SegmentId id : of_pieces) {
    pieces_.adopt(directory_.state(at(id).common.key_class).pieces, id,
                  [this, &found](PieceRef ref, const KvPiece& piece) {
                    found.push_back({place_hash(piece.key_span()), piece.index, ref});
                  });
  }
  const auto before = [](const Found& a, const Found& b) {
    return std::tuple(a.key_hash, a.index) < std::tuple(b.key_hash, b.index);
  };
  std::sort(found.begin(), found.end(), before);
  const auto take = [&](const KvEntry& entry, std::uint32_t index) {
    const auto [first, last] = std::equal_range(
        found.begin(), found.end(), Found{place_hash(entry.key_span()), index, kNoPiece}, before);
    for (auto at = first; at != last; ++at) {
      if (at->ref != kNoPiece && entry.has_key(pieces_.at(at->ref).key_span())) {
        return std::exchange(at->ref, kNoPiece);
      }
    }
    return kNoPiece;
  };
  std::size_t linked = 0;
  bool sound = true;
  const auto link = [&](const KvEntry& entry, std::uint16_t) {
    PieceRef last = kNoPiece;
    for (std::uint32_t i = 0; i < entry.pieces() && sound; ++i) {
      const PieceRef piece = take(entry, i);
      sound = piece != kNoPiece;
      if (!sound) return;
      if (i == 0) {
        const_cast<KvEntry&>(entry).set_first_piece(piece);
      } else {
        pieces_.link(last, piece);
      }
      last = piece;
      ++linked;
    }
    sound = sound && (entry.pieces() == 0 ||
                      entry.hash == entry.computed_hash(pieces_.hash(entry.first_piece())));
  };
  for (const SegmentId id : of_long_values) {
    segments_.before_change(id);
    at(id).for_each(link);
  }
  return sound && linked == found.size();
}

void KvTable::recompute_hashes(std::span<ContentHash> per_class) const {
  for (std::uint32_t i = 0; i < per_class.size(); ++i) per_class[i] = recompute_hash(i);
}

ContentHash KvTable::recompute_hash(std::uint32_t key_class, std::uint64_t tree_weight_max) const {
  ContentHash hash;
  if (key_class == kClockClass) hash += clock_hash();
  if (watch_tables_[key_class] != nullptr) hash += watch_tables_[key_class]->computed_hash();
  TreeCheck check(trees_[key_class].heap());
  for (const SegmentId id : segments_.segments_of(key_class)) {
    if (kind_of(id) != KvSegmentKind::kEntries) continue;
    at(id).for_each([&](const KvEntry& entry, std::uint16_t) {
      // An entry whose tree does not match is left out, so that the hashes differ.
      const TreeHead* const tree = entry.tree();
      const bool is_walked = tree != nullptr && tree->weight <= tree_weight_max;
      if (is_walked && !check.matches(*tree, entry.type() == KvType::kList)) return;
      hash.add(entry.computed_hash(pieces_.computed_hash(entry.first_piece())));
    });
  }
  return hash;
}

}  // namespace annulus::statemachine::kv
