#include "services/kv/table/kv_index.h"

#include <algorithm>
#include <array>
#include <utility>

namespace annulus::statemachine::kv {

namespace {
/// Average of the entries, or of what is about to come into an empty segment.
std::uint32_t average_bytes(std::uint32_t granules, std::uint32_t entries) {
  return std::max(granules * kGranuleBytes / std::max(entries, 1u), kEntryBytesMin);
}

/// A load leaves room for the spread of hashed keys. It stays below the point of splits_early().
constexpr std::uint64_t kLoadedGranules = kSegmentGranules * 85 / 100;
/// It bounds the new memory that one split touches.
constexpr std::uint32_t kPartsMax = 16;

/// A position, and what the entries below it take.
struct SegmentCut {
  std::uint32_t position = 0;
  std::uint32_t granules = 0;
  std::uint32_t entries = 0;
};

/// Finds the position below which the entries have about `left` granules. Where they crowd into
/// one 256th of the range, looks closer at that one, down to a single position. The segment has
/// more than one position, and both sides get at least one.
SegmentCut find_cut(const KvSegment& segment, std::uint64_t left) {
  struct Bin {
    std::uint32_t granules = 0;
    std::uint32_t entries = 0;
  };
  std::uint64_t first = segment.first_position;
  std::uint64_t last = segment.last_position;
  SegmentCut cut;
  for (;;) {
    const auto width = static_cast<std::uint32_t>((last - first) / 256 + 1);
    std::array<Bin, 256> bins{};
    segment.for_each([&](const KvEntry& entry, std::uint16_t) {
      if (entry.position < first || entry.position > last) return;
      Bin& bin = bins[static_cast<std::uint32_t>(entry.position - first) / width];
      bin.granules += entry_size(entry).granules;
      ++bin.entries;
    });
    const Bin* bin = bins.data();
    const auto pass_bin = [&] {
      cut.granules += bin->granules;
      cut.entries += bin++->entries;
      first += width;
    };
    while (first + width <= last && cut.granules + bin->granules < left) pass_bin();
    last = std::min(last, first + width - 1);
    if (width != 1 && bin->granules >= segment.heap.live / 4) continue;
    // The cut is before or after the bin, whichever is nearer to that share.
    const bool is_after_nearer = 2 * std::uint64_t{cut.granules} + bin->granules < 2 * left;
    if (first == segment.first_position || (is_after_nearer && last < segment.last_position)) {
      pass_bin();
    }
    cut.position = static_cast<std::uint32_t>(std::min(first, last + 1));
    return cut;
  }
}

/// Hashed keys fill all segments at nearly the same time, and splitting one with many entries takes
/// as long as a turn of a worker. So those split one after another during the last eighth of their
/// growth. A distance of a tenth of a segment's entries lets all of them have their turn in time.
bool splits_early(const KvSegment& segment, const KvIndex::Edits& edits) {
  constexpr std::uint32_t kManyEntries = 1'000;
  return segment.entry_count >= kManyEntries && segment.load() >= kSegmentGranules / 8 * 7 &&
         edits.allocations_since_split >= segment.entry_count / 10;
}

/// Whether `segment` may come after `before` in the directory.
bool follows(const KvSegment& before, const KvSegment& segment) {
  if (segment.first_position == before.first_position) {
    return before.last_position == before.first_position;  // siblings
  }
  return segment.first_position == std::uint64_t{before.last_position} + 1;
}
}  // namespace

KvSegment::Slot KvIndex::find_slot_fully(Probe& probe, Bytes key) const {
  const KvSegment::Slot slot = probe.segment->find(probe.home, tag_of(probe.hash), key);
  if (slot || probe.index == 0) return slot;
  // Segments with the same start share the keys of that one position.
  const std::span<const Place> place = places(class_of(probe.hash));
  for (std::uint32_t i = probe.index; i > 0 && start_of(place[i - 1]) == start_of(place[i]); --i) {
    const Probe sibling = probe_of(probe.hash, place[i - 1], i - 1);
    const KvSegment::Slot there = sibling.segment->find(sibling.home, tag_of(probe.hash), key);
    if (!there) continue;
    probe = sibling;
    return there;
  }
  return {};
}

SlabOffset KvIndex::allocate(Edits& edits, Probe& probe, KvSegment::Slot& slot, Bytes key,
                             SlabSize size) {
  const std::uint32_t key_class = class_of(probe.hash);
  for (;;) {
    if (probe.segment == nullptr) {
      const SegmentId id = create(key_class, 0, ~0u, size.granules * kGranuleBytes, kBucketsMax);
      directory_.insert(key_class, 0, place_of(id, at(id)));
    } else {
      KvSegment& segment = *probe.segment;
      segments_.before_write(&segment);
      SlabOffset offset = 0;
      const bool has_slot = slot || !segment.index_full();
      if (has_slot && segment.has_flush_marks()) [[unlikely]] {
        offset = segment.allocate_beside_flushed(key, size);
      } else if (has_slot && !splits_early(segment, edits)) {
        offset = segment.heap.allocate(segment.base(), size);
      }
      if (offset != 0) {
        ++edits.allocations_since_split;
        segment.common.used_bytes = segment.heap.top * kGranuleBytes;
        return offset;
      }
      if (segment.has_flush_marks()) return 0;
      // The entries are visited in no order, which would wait for the memory at each.
      dataplane::prefetch_range({segment.base(), segment.common.used_bytes});
      const bool is_full = segment.load() + size.granules > kSegmentGranules / 4 * 3;
      if (!is_full) compact(key_class, probe.index, size);
      ++(is_full && split(key_class, probe.index) ? edits.changes.split : edits.changes.compacted);
      edits.allocations_since_split = 0;
    }
    ++edits.version;
    probe = locate(probe.hash);
    slot = find_slot(probe, key);
  }
}

SegmentId KvIndex::create(std::uint32_t key_class, std::uint32_t first, std::uint32_t last,
                          std::uint32_t average_entry_bytes, std::uint32_t bucket_count_max) {
  const SegmentId id = segments_.allocate(key_class);
  at(id).init(first, last, average_entry_bytes, bucket_count_max);
  return id;
}

void KvIndex::compact(std::uint32_t key_class, std::uint32_t index, SlabSize wanted) {
  const KvSegment& segment = at(places(key_class)[index]);
  const std::uint32_t average =
      average_bytes(segment.heap.live + wanted.granules, segment.entry_count + 1);
  const Part fresh{segment.first_position, average, kBucketsMax};
  rebuild(key_class, index, 1, {&fresh, 1});
}

/// Replaces `count` segments from `index` on. The parts must have room for their entries.
void KvIndex::rebuild(std::uint32_t key_class, std::uint32_t index, std::uint32_t count,
                      std::span<const Part> parts) {
  CHECK(!parts.empty() && parts.size() <= kPartsMax);
  const std::uint32_t last = at(places(key_class)[index + count - 1]).last_position;
  std::array<SegmentId, kPartsMax> ids{};
  for (std::size_t i = 0; i < parts.size(); ++i) {
    ids[i] = create(key_class, parts[i].first_position,
                    i + 1 < parts.size() ? parts[i + 1].first_position - 1 : last,
                    parts[i].average_entry_bytes, parts[i].bucket_count_max);
  }
  std::array<KvSegment*, kPartsMax> targets{};
  for (std::size_t i = 0; i < parts.size(); ++i) targets[i] = &at(ids[i]);
  for (const Place old : places(key_class).subspan(index, count)) {
    at(old).for_each([&](const KvEntry& entry, std::uint16_t tag) {
      std::size_t part = 0;
      for (const Part& next : parts.subspan(1))
        part += entry.position >= next.first_position ? 1 : 0;
      targets[part]->adopt(entry, tag);
    });
    for (std::size_t i = 0; i < parts.size(); ++i) uses_.copy(at(old), at(ids[i]));
    segments_.destroy(id_of(old));
  }
  for (; count > parts.size(); --count) directory_.erase(key_class, index + count - 1);
  for (std::uint32_t i = 0; i < parts.size(); ++i) {
    const Place place = place_of(ids[i], at(ids[i]));
    i < count ? directory_.set(key_class, index + i, place)
              : directory_.insert(key_class, index + i, place);
  }
}

/// Returns false if a neighbour has taken some entries, so that no segment was added.
bool KvIndex::split(std::uint32_t key_class, std::uint32_t index) {
  if (split_as_planned(key_class, index)) return true;
  const KvSegment& segment = at(places(key_class)[index]);
  bool has_added = true;
  if (segment.first_position == segment.last_position) {
    split_into_siblings(key_class, index);
  } else if (share_with_neighbour(key_class, index)) {
    has_added = false;
  } else {
    const SegmentCut cut = find_cut(segment, granules_to_left(key_class, index));
    const std::array parts{part_of(segment, segment.first_position),
                           part_of(segment, cut.position)};
    rebuild(key_class, index, 1, parts);
  }
  merge(key_class, has_added ? index + 1 : index);
  if (index > 0) merge(key_class, index - 1);
  return has_added;
}

/// A segment keeps a third of what it has together with its fuller neighbour, which will later add
/// to the other part. If they are too unequal for that, it splits into halves.
std::uint64_t KvIndex::granules_to_left(std::uint32_t key_class, std::uint32_t index) const {
  const std::span<const Place> all = places(key_class);
  const std::uint64_t live = at(all[index]).heap.live;
  // Hashed keys fill equal segments at the same time, and the memory would double whenever they all
  // split. So each class first splits at its own share, between a third and a half. The parts then
  // have all sizes within one doubling, and later splits keep them apart.
  if (all.size() == 1) return live / 3 + live / 6 * key_class / kKeyClasses;
  const auto live_at = [&](std::uint32_t i) { return i < all.size() ? at(all[i]).heap.live : 0; };
  const std::uint64_t fuller = std::max(live_at(index - 1), live_at(index + 1));
  const std::uint64_t third = (live + fuller) / 3;
  if (std::min(live, fuller) <= third + third / 16) return live / 2;
  return fuller == live_at(index + 1) ? third : live - third;
}

/// A load divides the positions of a class into equal ranges. How many it needs shows when the
/// first segment is full, because the class's weight also includes long values and collections.
bool KvIndex::split_as_planned(std::uint32_t key_class, std::uint32_t index) {
  KvDirectory::LoadPlan& plan = directory_.load_plan(key_class);
  const std::int64_t weight = directory_.weight(key_class);
  if (plan.weight <= weight || weight <= 0) return false;
  const KvSegment& segment = at(places(key_class)[index]);
  if (plan.ranges == 0 && places(key_class).size() == 1) {
    const std::uint64_t granules = std::uint64_t{segment.load()} * plan.weight / weight;
    plan.ranges = (granules + kLoadedGranules - 1) / kLoadedGranules;
  }
  const std::uint64_t first = segment.first_position * plan.ranges >> 32U;
  const std::uint64_t ranges = (segment.last_position * plan.ranges >> 32U) - first + 1;
  if (ranges < 2) return false;
  const std::uint64_t count = std::min<std::uint64_t>(ranges, kPartsMax);
  std::array<Part, kPartsMax> parts{part_of(segment, segment.first_position)};
  for (std::uint64_t i = 1; i < count; ++i) {
    const std::uint64_t range = first + ranges * i / count;
    parts[i] = part_of(
        segment, static_cast<std::uint32_t>(((range << 32U) + plan.ranges - 1) / plan.ranges));
  }
  rebuild(key_class, index, 1, std::span(parts).first(count));
  return true;
}

void KvIndex::end_load(Edits& edits, std::uint32_t key_class) {
  if (std::exchange(directory_.load_plan(key_class), {}).ranges == 0) return;
  for (std::uint32_t index = 0; index < places(key_class).size();) {
    if (!merge_with_next(edits, key_class, index)) ++index;
  }
}

/// Returns false if neither neighbour can take a good part of the segment's entries.
bool KvIndex::share_with_neighbour(std::uint32_t key_class, std::uint32_t index) {
  const std::span<const Place> all = places(key_class);
  const auto load_at = [&](std::uint32_t i) {
    return i < all.size() ? at(all[i]).load() : kSegmentGranules;
  };
  const std::uint32_t emptier = load_at(index - 1) < load_at(index + 1) ? index - 1 : index + 1;
  return load_at(emptier) <= kSegmentGranules / 2 && share(key_class, index, emptier);
}

/// Moves the border between two segments so that they are equally full. The entries of `neighbour`
/// stay where they are. Returns false if it has no room for the others.
bool KvIndex::share(std::uint32_t key_class, std::uint32_t index, std::uint32_t neighbour) {
  const SegmentId old = id_of(places(key_class)[index]);
  const SegmentId taker_id = id_of(places(key_class)[neighbour]);
  KvSegment& giver = at(old);
  KvSegment& taker = at(taker_id);
  if (taker.first_position == taker.last_position || taker.has_flush_marks() ||
      taker.heap.live >= giver.heap.live) {
    return false;
  }
  const bool is_left = neighbour < index;
  const std::uint32_t wanted = (giver.heap.live - taker.heap.live) / 2;
  const SegmentCut cut = find_cut(giver, is_left ? wanted : giver.heap.live - wanted);
  const std::uint32_t granules = is_left ? cut.granules : giver.heap.live - cut.granules;
  const std::uint32_t entries = is_left ? cut.entries : giver.entry_count - cut.entries;
  // Keys that crowd at one position would otherwise go back and forth for ever.
  if (entries == 0 || granules >= giver.heap.live - taker.heap.live) return false;
  if (granules > taker.heap.end - taker.heap.top || !taker.has_slots(entries) ||
      taker.load() + KvSegment::load_of(granules, entries) > kSegmentGranules / 4 * 3) {
    return false;
  }
  const Part part = part_of(giver, is_left ? cut.position : giver.first_position);
  const SegmentId kept =
      create(key_class, part.first_position, is_left ? giver.last_position : cut.position - 1,
             part.average_entry_bytes, part.bucket_count_max);
  segments_.before_write(&taker);
  is_left ? taker.last_position = cut.position - 1 : taker.first_position = cut.position;
  const std::array sides{&at(is_left ? taker_id : kept), &at(is_left ? kept : taker_id)};
  giver.for_each([&](const KvEntry& entry, std::uint16_t tag) {
    sides[entry.position >= cut.position ? 1 : 0]->adopt(entry, tag);
  });
  for (KvSegment* const side : sides) uses_.copy(giver, *side);
  directory_.set(key_class, index, place_of(kept, at(kept)));
  directory_.set(key_class, neighbour, place_of(taker_id, taker));
  segments_.destroy(old);
  return true;
}

/// Somebody has chosen keys that collide in class and position, and they fill a whole segment. They
/// get two segments for the same position, and find_slot() looks into all such siblings.
void KvIndex::split_into_siblings(std::uint32_t key_class, std::uint32_t index) {
  const SegmentId id = id_of(places(key_class)[index]);
  const KvSegment& segment = at(id);
  const auto [position, average, buckets] = part_of(segment, segment.first_position);
  const SegmentId left = create(key_class, position, position, average, buckets);
  const SegmentId right = create(key_class, position, position, average, buckets);
  segment.for_each([&](const KvEntry& entry, std::uint16_t tag) {
    at(at(left).heap.live < segment.heap.live / 2 ? left : right).adopt(entry, tag);
  });
  uses_.copy(at(id), at(left));
  uses_.copy(at(id), at(right));
  directory_.set(key_class, index, place_of(left, at(left)));
  directory_.insert(key_class, index + 1, place_of(right, at(right)));
  segments_.destroy(id);
}

/// It gets no more buckets than the segment has, because all entries may go there and must fit.
KvIndex::Part KvIndex::part_of(const KvSegment& segment, std::uint32_t first_position) {
  return {first_position, average_bytes(segment.heap.live, segment.entry_count),
          segment.bucket_count};
}

void KvIndex::merge_around(Edits& edits, const Probe& probe) {
  const std::uint32_t key_class = class_of(probe.hash);
  if (places(key_class).size() == 1 || probe.segment->load() > kSegmentGranules / 2) return;
  if (!merge_with_next(edits, key_class, probe.index) && probe.index > 0) {
    merge_with_next(edits, key_class, probe.index - 1);
  }
}

bool KvIndex::merge_with_next(Edits& edits, std::uint32_t key_class, std::uint32_t index) {
  if (!merge(key_class, index)) return false;
  ++edits.version;
  ++edits.changes.merged;
  return true;
}

bool KvIndex::merge(std::uint32_t key_class, std::uint32_t index) {
  const std::span<const Place> all = places(key_class);
  if (index + 1 >= all.size()) return false;
  const auto start = [&](std::uint32_t i) { return start_of(all[i]); };
  // The first of several siblings stays with them, or find_slot() would not come to it.
  if (index + 2 < all.size() && start(index + 1) == start(index + 2) &&
      start(index) != start(index + 1)) {
    return false;
  }
  const SegmentId left = id_of(all[index]);
  const SegmentId right = id_of(all[index + 1]);
  if (at(left).load() + at(right).load() > kSegmentGranules / 2) return false;
  if (at(left).has_flush_marks() || at(right).has_flush_marks()) return false;
  const std::uint32_t average = average_bytes(at(left).heap.live + at(right).heap.live,
                                              at(left).entry_count + at(right).entry_count);
  const Part merged{at(left).first_position, average, kBucketsMax};
  rebuild(key_class, index, 2, {&merged, 1});
  return true;
}

bool KvIndex::append(SegmentId id) {
  const KvSegment& segment = at(id);
  const std::uint32_t key_class = segment.common.key_class;
  const std::span<const Place> before = places(key_class);
  if (before.empty() ? segment.first_position != 0 : !follows(at(before.back()), segment)) {
    return false;
  }
  directory_.insert(key_class, static_cast<std::uint32_t>(before.size()), place_of(id, segment));
  return true;
}

}  // namespace annulus::statemachine::kv
