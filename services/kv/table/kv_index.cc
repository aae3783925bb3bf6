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

/// Hashed keys fill equal segments at the same time, and the memory would double whenever they all
/// split. So each class first splits at its own share, between a third and a half. The parts then
/// have all sizes within one doubling, and later splits keep them apart.
std::uint64_t granules_to_left(const KvSegment& segment) {
  const std::uint64_t live = segment.heap.live;
  const bool is_whole_class = segment.first_position == 0 && segment.last_position == UINT32_MAX;
  return is_whole_class ? live / 3 + live / 6 * segment.common.key_class / kKeyClasses : live / 2;
}

/// The position below which the entries have about `left` granules. Where they crowd into
/// one 256th of the range, looks closer at that one, down to a single position.
std::uint32_t split_position(const KvSegment& segment, std::uint64_t left) {
  std::uint64_t first = segment.first_position;
  std::uint64_t last = segment.last_position;
  std::uint64_t before = 0;  // granules below `first`
  for (;;) {
    const std::uint64_t width = (last - first) / 256 + 1;
    std::array<std::uint32_t, 256> weight{};
    segment.for_each([&](const KvEntry& entry, std::uint16_t) {
      if (entry.position < first || entry.position > last) return;
      weight[(entry.position - first) / width] += entry_size(entry).granules;
    });
    std::uint32_t bin = 0;
    while (bin < 255 && before + weight[bin] < left) before += weight[bin++];
    const std::uint64_t bin_first = first + bin * width;
    if (width == 1 || weight[bin] < segment.heap.live / 4) {
      // Before or after the bin, whichever is nearer to that share.
      const bool after = before + weight[bin] - left < left - std::min(before, left);
      const std::uint64_t cut = after ? bin_first + width : bin_first;
      const std::uint64_t low = std::uint64_t{segment.first_position} + 1;
      return static_cast<std::uint32_t>(std::clamp<std::uint64_t>(cut, low, segment.last_position));
    }
    first = bin_first;
    last = std::min(last, bin_first + width - 1);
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
      const bool is_full = segment.load() + size.granules > kSegmentGranules / 4 * 3;
      is_full ? split(key_class, probe.index) : compact(key_class, probe.index, size);
      ++(is_full ? edits.changes.split : edits.changes.compacted);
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
  for (const Place old : places(key_class).subspan(index, count)) {
    at(old).for_each([&](const KvEntry& entry, std::uint16_t tag) {
      std::size_t part = 0;
      for (const Part& next : parts.subspan(1))
        part += entry.position >= next.first_position ? 1 : 0;
      at(ids[part]).adopt(entry, tag);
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

void KvIndex::split(std::uint32_t key_class, std::uint32_t index) {
  if (split_as_planned(key_class, index)) return;
  const std::span<const Place> all = places(key_class);
  const KvSegment& segment = at(all[index]);
  const auto load_at = [&](std::uint32_t i) { return i < all.size() ? at(all[i]).load() : 0; };
  const std::uint32_t pair = load_at(index - 1) > load_at(index + 1) ? index - 1 : index;
  if (split_pair(key_class, pair)) {
    merge(key_class, pair + 2);
    if (pair > 0) merge(key_class, pair - 1);
    return;
  }
  if (segment.first_position < segment.last_position) {
    const std::array parts{part_of(segment, segment.first_position),
                           part_of(segment, split_position(segment, granules_to_left(segment)))};
    rebuild(key_class, index, 1, parts);
  } else {
    split_into_siblings(key_class, index);
  }
  merge(key_class, index + 1);
  if (index > 0) merge(key_class, index - 1);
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

/// Makes three segments of the one at `index` and the next. Returns false if they are too unequal
/// for each to give up a part, or if their keys crowd so that the middle one would be too full.
bool KvIndex::split_pair(std::uint32_t key_class, std::uint32_t index) {
  const std::span<const Place> all = places(key_class);
  if (index + 1 >= all.size()) return false;
  const KvSegment& left = at(all[index]);
  const KvSegment& right = at(all[index + 1]);
  const std::uint32_t third = (left.heap.live + right.heap.live) / 3;
  for (const KvSegment* const each : {&left, &right}) {
    if (each->heap.live <= third + third / 16 || each->first_position == each->last_position ||
        each->has_flush_marks()) {
      return false;
    }
  }
  const std::uint32_t first = split_position(left, third);
  const std::uint32_t end = split_position(right, right.heap.live - third);
  std::uint32_t granules = 0;
  std::uint32_t entries = 0;
  for (const KvSegment* const each : {&left, &right}) {
    each->for_each([&](const KvEntry& entry, std::uint16_t) {
      const bool is_in_middle = entry.position >= first && entry.position < end;
      granules += is_in_middle ? entry_size(entry).granules : 0;
      entries += is_in_middle ? 1 : 0;
    });
  }
  if (KvSegment::load_of(granules, entries) > kSegmentGranules / 4 * 3) return false;
  const std::array parts{part_of(left, left.first_position),
                         Part{first, average_bytes(granules, entries), kBucketsMax},
                         part_of(right, end)};
  rebuild(key_class, index, 2, parts);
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
