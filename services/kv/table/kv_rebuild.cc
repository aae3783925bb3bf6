#include "services/kv/table/kv_rebuild.h"

#include <algorithm>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine::kv {

namespace {
/// Adds segments of entries to their class, and lists the trees and the segments with long values.
Status adopt_entries(KvTable& table, std::uint32_t key_class, std::vector<SegmentId>& of_entries,
                     std::vector<SegmentId>& of_long_values, std::vector<ClassTrees::Tree>& trees,
                     std::int64_t& weight) {
  KvSegmentStore& segments = table.segments();
  KvDirectory& directory = table.index().directory();
  std::sort(of_entries.begin(), of_entries.end(), [&segments](SegmentId a, SegmentId b) {
    return std::tuple(segments.get(a).first_position, segments.get(a).last_position) <
           std::tuple(segments.get(b).first_position, segments.get(b).last_position);
  });
  for (const SegmentId id : of_entries) {
    const KvSegmentStore::Summary sum = *std::exchange(segments.summary(id), std::nullopt);
    if (!table.index().append(id)) {
      return Error{"segments of key class " + std::to_string(key_class) +
                   " overlap or leave a gap: some are missing or of another replica"};
    }
    KvClass& state = directory.state(key_class);
    state.entries += sum.entries;
    state.expiring += sum.expiring;
    state.hash += sum.hash;
    directory.weight(key_class) += sum.weight;
    directory.expiring_weight(key_class) += sum.expiring_weight;
    directory.add_flushed_weight(key_class, sum.flushed_weight);
    weight += sum.weight;
    if (sum.pieces > 0) of_long_values.push_back(id);
    if (sum.trees == 0 && sum.expiring == 0 && !sum.has_other_spaces && !sum.has_field_times) {
      continue;
    }
    segments.get(id).for_each([&](const KvEntry& entry, std::uint16_t tag) {
      if (entry.tree() != nullptr) trees.push_back({*entry.tree(), entry.type() == KvType::kList});
      if (segments.get(id).is_flushed(entry)) return;
      directory.count_in_space(key_class, entry, 1);
      if (entry.has_field_times()) directory.count_timed_hash(key_class, entry.key_span(), 1);
      const Deadline deadline = Deadline::of(key_class, entry, tag);
      table.expiries().move(deadline.locator, kNoExpiry, deadline.time);
    });
  }
  if (!of_entries.empty()) table.use_exchange().note_missing_records();
  if (!of_entries.empty() && segments.get(of_entries.back()).last_position != ~0u) {
    return Error{"the last segment of key class " + std::to_string(key_class) + " is missing"};
  }
  return {};
}

/// Gives long values their pieces again. False if one is missing or left over, or a hash is wrong.
bool link_pieces(KvTable& table, std::span<const SegmentId> of_long_values,
                 std::span<const SegmentId> of_pieces) {
  KvSegmentStore& segments = table.segments();
  KvPieces& pieces = table.pieces();
  struct Found {
    std::uint64_t key_hash;
    std::uint32_t index;
    PieceRef ref;  // none once it has found its value
  };
  std::vector<Found> found;
  for (const SegmentId id : of_pieces) {
    pieces.adopt(table.index().directory().state(segments.header(id).key_class).pieces, id,
                 [&table, &found](PieceRef ref, const KvPiece& piece) {
                   found.push_back({table.place_hash(piece.key_span()), piece.index, ref});
                 });
  }
  const auto before = [](const Found& a, const Found& b) {
    return std::tuple(a.key_hash, a.index) < std::tuple(b.key_hash, b.index);
  };
  std::sort(found.begin(), found.end(), before);
  const auto take = [&](const KvEntry& entry, std::uint32_t index) {
    const auto [first, last] =
        std::equal_range(found.begin(), found.end(),
                         Found{table.place_hash(entry.key_span()), index, kNoPiece}, before);
    for (auto at = first; at != last; ++at) {
      if (at->ref != kNoPiece && entry.has_key(pieces.at(at->ref).key_span())) {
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
        pieces.link(last, piece);
      }
      last = piece;
      ++linked;
    }
    sound = sound && (entry.pieces() == 0 ||
                      entry.hash == entry.computed_hash(pieces.hash(entry.first_piece())));
  };
  for (const SegmentId id : of_long_values) {
    segments.before_change(id);
    segments.get(id).for_each(link);
  }
  return sound && linked == found.size();
}

Status rebuild_classes(KvTable& table, std::int64_t& weight) {
  KvSegmentStore& segments = table.segments();
  table.index().directory().clear();
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) table.forget_class(c);
  weight = 0;
  std::optional<SegmentId> clock;
  std::vector<std::vector<SegmentId>> classes(kKeyClasses);
  for (std::uint32_t i = 0; i < segments.id_end(); ++i) {
    const SegmentId id{i};
    if (!segments.live(id)) continue;
    if (!segments.summary(id)) {
      if (const Status status = segments.check(id, table.placement()); !status) return status;
    }
    if (segments.get(id).kind != KvSegmentKind::kClock) {
      classes[segments.header(id).key_class].push_back(id);
    } else if (std::exchange(clock, id)) {
      return Error{"the key-value service's state has two clocks"};
    }
  }
  table.clocks().adopt(clock);
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    table.watches().forget(c);  // The new clock decides whether its writes are counted.
    if (const Status status = adopt_class(table, c, classes[c], weight); !status) return status;
  }
  return {};
}
}  // namespace

Status rebuild_table(KvTable& table, std::int64_t& weight) {
  const Status status = rebuild_classes(table, weight);
  std::fill_n(&table.segments().summary(SegmentId{0}), table.segments().id_end(), std::nullopt);
  return status;
}

Status replace_class(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class,
                     std::span<const SegmentId> ids, const KvClassClock& clock,
                     const KvSharedCounts& counts) {
  table.clocks().load(key_class, clock, counts);
  owner.expiring -= table.directory().state(key_class).expiring;
  owner.weight -= table.forget_class(key_class);
  ++owner.version;
  std::int64_t weight = 0;
  Status status = adopt_class(table, key_class, ids, weight);
  owner.weight += weight;  // even after a failure, because the next call subtracts it
  owner.expiring += table.directory().state(key_class).expiring;
  return status;
}

Status adopt_class(KvTable& table, std::uint32_t key_class, std::span<const SegmentId> ids,
                   std::int64_t& weight) {
  KvSegmentStore& segments = table.segments();
  table.change_log().stop(key_class);
  std::vector<SegmentId> of_entries;
  std::vector<SegmentId> of_pieces;
  std::vector<SegmentId> of_long_values;
  std::vector<SegmentId> of_pages;
  for (const SegmentId id : ids) {
    const KvSegmentKind kind = segments.get(id).kind;
    if (!segments.summary(id) || kind == KvSegmentKind::kClock ||
        segments.key_class(id) != key_class) {
      return segments.damaged(id);
    }
    if (kind == KvSegmentKind::kEntries) {
      of_entries.push_back(id);
      continue;
    }
    segments.summary(id).reset();
    if (kind == KvSegmentKind::kPages) {
      of_pages.push_back(id);
    } else if (kind != KvSegmentKind::kWatches) {
      of_pieces.push_back(id);
    } else if (!table.watches().adopt(id)) {
      return Error{"key class " + std::to_string(key_class) + " has two tables of watched keys"};
    }
  }
  std::vector<ClassTrees::Tree> trees;
  const Status status = adopt_entries(table, key_class, of_entries, of_long_values, trees, weight);
  if (!status) return status;
  if (!table.trees()[key_class].adopt(of_pages, trees)) {
    return Error{"a collection of key class " + std::to_string(key_class) +
                 " is damaged: its pages are missing or do not match its hash"};
  }
  const auto credit =
      static_cast<std::int64_t>(credit_share(static_cast<std::uint64_t>(segments.reserved())));
  if (weight > with_headroom(segments.reserved()) + credit + segments.allowed_excess()) {
    return KvSegmentStore::too_little_memory();
  }
  if (!link_pieces(table, of_long_values, of_pieces)) {
    return Error{
        "key-value segments do not fit together: a long value lacks a piece, or there is "
        "one too many"};
  }
  return {};
}

}  // namespace annulus::statemachine::kv
