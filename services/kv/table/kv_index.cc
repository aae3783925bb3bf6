#include "services/kv/table/kv_index.h"

#include <algorithm>
#include <array>

namespace annulus::statemachine::kv {

namespace {
/// Average of the entries, or of what is about to come into an empty segment.
std::uint32_t average_bytes(std::uint32_t granules, std::uint32_t entries) {
  return std::max(granules * kGranuleBytes / std::max(entries, 1u), kEntryBytesMin);
}

/// Hashed keys fill equal segments at the same time, and the memory would double whenever they all
/// split. So each class first splits at its own share, between a third and a half. The parts then
/// have all sizes within one doubling, and later splits into halves keep that.
std::uint64_t granules_to_left(const KvSegment& segment) {
  const std::uint64_t live = segment.heap.live;
  const bool is_whole_class = segment.first_position == 0 && segment.last_position == UINT32_MAX;
  return is_whole_class ? live / 3 + live / 6 * segment.common.key_class / kKeyClasses : live / 2;
}

/// The position that divides the entries' bytes best: those below go left. Where they crowd into
/// one 256th of the range, looks closer at that one, down to a single position.
std::uint32_t split_position(const KvSegment& segment) {
  std::uint64_t first = segment.first_position;
  std::uint64_t last = segment.last_position;
  std::uint64_t before = 0;  // granules below `first`
  const std::uint64_t left = granules_to_left(segment);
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
  const SegmentId id = id_of(places(key_class)[index]);
  const KvSegment& segment = at(id);
  const std::uint32_t average =
      average_bytes(segment.heap.live + wanted.granules, segment.entry_count + 1);
  const SegmentId fresh =
      create(key_class, segment.first_position, segment.last_position, average, kBucketsMax);
  segment.for_each([&](const KvEntry& entry, std::uint16_t tag) { at(fresh).adopt(entry, tag); });
  uses_.copy(at(id), at(fresh));
  directory_.set(key_class, index, place_of(fresh, at(fresh)));
  segments_.destroy(id);
}

void KvIndex::split(std::uint32_t key_class, std::uint32_t index) {
  const SegmentId id = id_of(places(key_class)[index]);
  const KvSegment& segment = at(id);
  const std::uint32_t average = average_bytes(segment.heap.live, segment.entry_count);
  // Not more buckets than now: all entries may go to one side, and must fit.
  const std::uint32_t buckets = segment.bucket_count;
  SegmentId left{};
  SegmentId right{};
  if (segment.first_position < segment.last_position) {
    const std::uint32_t cut = split_position(segment);
    left = create(key_class, segment.first_position, cut - 1, average, buckets);
    right = create(key_class, cut, segment.last_position, average, buckets);
    segment.for_each([&](const KvEntry& entry, std::uint16_t tag) {
      at(entry.position < cut ? left : right).adopt(entry, tag);
    });
  } else {
    // Keys that collide in class and position fill a whole segment (someone chose them so): two
    // segments for the same position, siblings; find_slot() looks into all of them.
    left = create(key_class, segment.first_position, segment.last_position, average, buckets);
    right = create(key_class, segment.first_position, segment.last_position, average, buckets);
    segment.for_each([&](const KvEntry& entry, std::uint16_t tag) {
      at(at(left).heap.live < segment.heap.live / 2 ? left : right).adopt(entry, tag);
    });
  }
  uses_.copy(at(id), at(left));
  uses_.copy(at(id), at(right));
  directory_.set(key_class, index, place_of(left, at(left)));
  directory_.insert(key_class, index + 1, place_of(right, at(right)));
  segments_.destroy(id);
  merge(key_class, index + 1);
  if (index > 0) merge(key_class, index - 1);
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
  const SegmentId merged =
      create(key_class, at(left).first_position, at(right).last_position, average, kBucketsMax);
  const auto adopt = [&](const KvEntry& entry, std::uint16_t tag) { at(merged).adopt(entry, tag); };
  at(left).for_each(adopt);
  at(right).for_each(adopt);
  uses_.copy(at(left), at(merged));
  uses_.copy(at(right), at(merged));
  directory_.erase(key_class, index + 1);
  directory_.set(key_class, index, place_of(merged, at(merged)));
  segments_.destroy(left);
  segments_.destroy(right);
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
