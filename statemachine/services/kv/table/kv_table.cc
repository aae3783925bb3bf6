#include "statemachine/services/kv/table/kv_table.h"

#include <algorithm>
#include <array>
#include <bit>

#include "statemachine/services/kv/kv_journal.h"
#include "statemachine/services/kv/kv_topics.h"
#include "statemachine/services/kv/work_meter.h"

namespace annulus::statemachine::kv {

namespace {
/// Most segments of entries that weigh at most `limit`. A quarter full on average; less where
/// ranges cannot merge (siblings, see split()); blocks over 2 KiB are up to an eighth longer than
/// what they hold; and each class may have one that is nearly empty, and two more while it splits
/// or merges. Of segments with pieces, a fifth is in use at least. One has the clock, and each
/// class may have a watch table. The factor also covers with_headroom(): 4 x 9/8 x 7/5 for entries,
/// 5 x 7/5 for pieces, and 3 x 4/3 x 7/5 for pages, of which a class may have three more segments.
std::uint32_t segments_max(std::uint64_t limit) {
  return static_cast<std::uint32_t>(7 * limit / kSegmentBytes + 7 * kKeyClasses + 1);
}

void raise_hint(const KvTable::Owner& owner, std::uint64_t hash) {
  if (owner.hints != nullptr) owner.hints->raise(topic_of_hash(hash));
}

/// Average of the entries, or of what is about to come into an empty segment.
std::uint32_t average_bytes(std::uint32_t granules, std::uint32_t entries) {
  return std::max(granules * kGranuleBytes / std::max(entries, 1u), kEntryBytesMin);
}

/// The position that divides the entries' bytes best: those below go left. Where they crowd into
/// one 256th of the range, looks closer at that one, down to a single position.
std::uint32_t median_cut(const KvSegment& segment) {
  std::uint64_t first = segment.first_position;
  std::uint64_t last = segment.last_position;
  std::uint64_t before = 0;  // granules below `first`
  const std::uint64_t half = segment.heap.live / 2;
  for (;;) {
    const std::uint64_t width = (last - first) / 256 + 1;
    std::array<std::uint32_t, 256> weight{};
    segment.for_each([&](const KvEntry& entry, std::uint16_t) {
      if (entry.position < first || entry.position > last) return;
      weight[(entry.position - first) / width] += entry_size(entry).granules;
    });
    std::uint32_t bin = 0;
    while (bin < 255 && before + weight[bin] < half) before += weight[bin++];
    const std::uint64_t bin_first = first + bin * width;
    if (width == 1 || weight[bin] < segment.heap.live / 4) {
      // Before or after the bin, whichever is nearer to the half.
      const bool after = before + weight[bin] - half < half - std::min(before, half);
      const std::uint64_t cut = after ? bin_first + width : bin_first;
      const std::uint64_t low = std::uint64_t{segment.first_position} + 1;
      return static_cast<std::uint32_t>(std::clamp<std::uint64_t>(cut, low, segment.last_position));
    }
    first = bin_first;
    last = std::min(last, bin_first + width - 1);
  }
}
}  // namespace

KvTable::KvTable(std::uint8_t service, std::uint64_t limit_bytes)
    : reserved_(static_cast<std::int64_t>(limit_bytes)),
      limit_(reserved_),
      segments_(service, kSegmentBytes, segments_max(limit_bytes)),
      pieces_(segments_, limit_bytes),
      directory_(segments_.count_max()),
      trees_(segments_, limit_bytes),
      shared_counts_(kKeyClasses),
      checked_(segments_.count_max()) {}

/// Moves `probe` to where the key is, if it is anywhere.
KvSegment::Slot KvTable::find_slot(Probe& probe, Bytes key) const {
  if (probe.segment == nullptr) return {};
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

void KvTable::prefetch_entry(const Probe& probe, std::uint32_t entry_bytes) const {
  if (probe.segment == nullptr) return;
  const KvBucket& bucket = probe.segment->buckets()[probe.home];
  const std::uint32_t mask = bucket.match(tag_of(probe.hash));
  if (mask == 0) return;
  const auto* entry = reinterpret_cast<const std::byte*>(
      probe.segment->entry(bucket.offset[std::countr_zero(mask)]));
  const auto* const end = entry + entry_bytes;
  dataplane::prefetch_to_write(entry);
  entry -= reinterpret_cast<std::uintptr_t>(entry) % 64;
  while ((entry += 64) < end) dataplane::prefetch_to_write(entry);
}

/// Writes what follows the key of an entry, and its hash. The pieces are written already.
void KvTable::write_value(KvClass& key_class, KvEntry& entry, std::uint16_t shape, Bytes tail,
                          Extension extension, PieceRef first_piece) {
  entry.tail_bytes = static_cast<std::uint16_t>(tail.size());
  entry.shape = shape;
  if (tail.size() == 8) {
    std::memcpy(entry.tail(), tail.data(), 8);
  } else if (!tail.empty()) {
    std::memcpy(entry.tail(), tail.data(), tail.size());
  }
  if (extension != 0) entry.set_extension(extension);
  std::uint64_t pieces_hash = 0;
  if (first_piece != kNoPiece) {
    entry.set_first_piece(first_piece);
    entry.set_pieces(pieces_.count(first_piece));
    pieces_hash = pieces_.hash(first_piece);
  }
  entry.hash = entry.computed_hash(pieces_hash);
  key_class.hash.add(entry.hash);
}

/// A block for the entry of a key. Makes room in its class, by which `probe` and `slot` may change.
SlabOffset KvTable::allocate(Owner& owner, Probe& probe, KvSegment::Slot& slot, Bytes key,
                             SlabSize size) {
  for (;;) {
    KvSegment& segment = *probe.segment;
    before_change(&segment);
    SlabOffset offset = 0;
    if (slot || !segment.index_full()) offset = segment.heap.allocate(segment.base(), size);
    if (offset != 0) {
      segment.common.used_bytes = segment.heap.top * kGranuleBytes;
      return offset;
    }
    const bool has_split = make_room(class_of(probe.hash), probe.index, size);
    ++(has_split ? owner.changes.split : owner.changes.compacted);
    ++owner.version;
    probe = locate(probe.hash);
    slot = find_slot(probe, key);
  }
}

bool KvTable::store(Owner& owner, Probe probe, Bytes key, Bytes value, Expiry expiry,
                    std::uint32_t pieces_kept) {
  if (!write_entry(owner, probe, key, value, expiry, pieces_kept)) return false;
  if (owner.journal != nullptr) [[unlikely]] {
    const KvEntry* const entry = find_even_expired(locate(probe.hash), key);
    owner.journal->put(class_of(probe.hash), *entry, value_of(entry));
  }
  return true;
}

void KvTable::patch_pieces(std::uint64_t hash, Bytes key, std::size_t offset, Bytes bytes) {
  Probe probe = locate(hash);
  const KvSegment::Slot slot = find_slot(probe, key);
  KvEntry& entry = *probe.segment->entry(slot);
  CHECK(offset + bytes.size() <= std::size_t{entry.pieces()} * kPieceBytes);
  pieces_.patch(entry.first_piece(), offset, bytes);
  count_work(std::uint64_t{entry.pieces()} * 128);
  before_change(probe.segment);
  ContentHash& class_hash = directory_.state(class_of(hash)).hash;
  class_hash.remove(entry.hash);
  entry.hash = entry.computed_hash(pieces_.hash(entry.first_piece()));
  class_hash.add(entry.hash);
}

void KvTable::store_collection(Owner& owner, std::uint64_t hash, Bytes key, KvType type,
                               Bytes value, Expiry expiry) {
  owner.weight_max = kNoLimit;
  if (value.empty()) {
    erase(owner, locate(hash), key, true);
  } else {
    write_entry(owner, locate(hash), key, value, extension_of(type, expiry), 0);
  }
}

/// Counts the change from `present`, which may be null, to an entry of `weight`. Returns false,
/// with nothing changed, if the owner's weight may not grow so far.
inline bool KvTable::account(Owner& owner, std::uint64_t hash, const KvEntry* present,
                             std::int64_t weight, Extension extension) {
  const std::uint32_t class_index = class_of(hash);
  const std::int64_t growth = weight - (present == nullptr ? 0 : weight_of(*present));
  if (growth > 0 && owner.weight + growth > owner.weight_max) {
    ++owner.refusals;
    return false;
  }
  owner.weight += growth;
  directory_.weight(class_index) += growth;
  note_change(hash);
  KvClass& key_class = directory_.state(class_index);
  key_class.expiring += (extension & kExpiryMax) != kNoExpiry ? 1 : 0;
  if (extension > kExpiryMax) raise_hint(owner, hash);
  if (present == nullptr || !present->extended()) return true;
  if (present->is_collection()) raise_hint(owner, hash);
  key_class.expiring -= present->expires() ? 1 : 0;
  // A collection has taken over the key's tree, unless it could not see it.
  if (present->tree() != nullptr && (extension <= kExpiryMax || expired(*present, class_index))) {
    owner.discarded += trees_[class_index].discard(*present->tree());
  }
  return true;
}

bool KvTable::write_entry(Owner& owner, Probe probe, Bytes key, Bytes value, Extension extension,
                          std::uint32_t pieces_kept) {
  const Expiry expiry = extension & kExpiryMax;
  const std::uint32_t class_index = class_of(probe.hash);
  KvClass& key_class = directory_.state(class_index);
  KvSegment::Slot slot = find_slot(probe, key);
  KvEntry* const present = slot ? probe.segment->entry(slot) : nullptr;
  const std::size_t value_bytes = std::size_t{pieces_kept} * kPieceBytes + value.size();
  count_work(key.size() + value.size() + std::size_t{pieces_kept} * 128);
  const std::uint16_t shape = KvEntry::shape_of(key.size(), value_bytes, extension);
  if (present != nullptr && present->shape == shape && present->tail_bytes == value.size() &&
      present->pieces() == pieces_kept && (extension | present->extension()) <= kExpiryMax) {
    before_change(probe.segment);
    note_change(probe.hash);
    key_class.hash.remove(present->hash);  // the same length, and all pieces are kept
    write_value(key_class, *present, shape, value, extension, present->first_piece());
    if (expiry != kNoExpiry) probe.segment->note_expiry(expiry);
    return true;
  }
  const std::uint32_t extension_bytes = extension == 0 ? 0 : KvEntry::kExtensionBytes;
  std::int64_t weight = weight_of(key.size(), value_bytes + extension_bytes);
  if (extension > kExpiryMax) weight += weight_of(tree_in(value.data()));
  if (!account(owner, probe.hash, present, weight, extension)) return false;
  if (present != nullptr) count_in_space(class_index, key, present->expires(), -1);
  count_in_space(class_index, key, expiry != kNoExpiry, 1);
  const SlabSize size = entry_size(entry_bytes(key.size(), value_bytes, extension_bytes));
  const SlabSize old_size = present == nullptr ? SlabSize{} : entry_size(*present);
  PieceRef first_piece = present == nullptr ? kNoPiece : present->first_piece();
  if (first_piece != kNoPiece || value_bytes >= kPieceBytes) {
    pieces_.resize(key_class.pieces, class_index, key, first_piece,
                   static_cast<std::uint32_t>(value_bytes / kPieceBytes));
    count_bytes(value.size() / kPieceBytes * kPieceBytes);  // New pieces cause page faults.
    pieces_.write(first_piece, pieces_kept, value);
  }
  const Bytes tail = value.last(tail_bytes_of(value_bytes));
  if (old_size.index == size.index) {
    before_change(probe.segment);
    key_class.hash.remove(present->hash);
    write_value(key_class, *present, shape, tail, extension, first_piece);
    if (expiry != kNoExpiry) probe.segment->note_expiry(expiry);
    return true;
  }
  if (probe.segment == nullptr) {
    const SegmentId id = create(class_index, 0, ~0u, size.granules * kGranuleBytes, kBucketsMax);
    directory_.insert(class_index, 0, place_of(id, at(id)));
    ++owner.version;
    probe = locate(probe.hash);
  }
  const SlabOffset offset = allocate(owner, probe, slot, key, size);
  KvSegment& segment = *probe.segment;
  KvEntry& entry = *segment.entry(offset);
  entry.position = position_of(probe.hash);
  std::memcpy(entry.key(), key.data(), key.size());
  write_value(key_class, entry, shape, tail, extension, first_piece);
  segment.note_expiry(expiry);
  if (!slot) {
    segment.insert(offset, position_of(probe.hash), tag_of(probe.hash));
    ++key_class.entries;
    return true;
  }
  key_class.hash.remove(segment.entry(slot)->hash);
  segment.heap.release(segment.base(), slot.bucket->offset[slot.index], old_size);
  slot.bucket->offset[slot.index] = offset;
  if (size.granules < old_size.granules && merge_around(class_index, probe.index)) {
    ++owner.version;
    ++owner.changes.merged;
  }
  return true;
}

bool KvTable::remove(Owner& owner, Probe probe, Bytes key) {
  if (owner.journal != nullptr && find_even_expired(probe, key) != nullptr) [[unlikely]] {
    owner.journal->remove(class_of(probe.hash), key);
  }
  return erase(owner, probe, key, false);
}

/// With `keeps_tree`, a collection has taken over the key's tree, unless it could not see it.
bool KvTable::erase(Owner& owner, Probe probe, Bytes key, bool keeps_tree) {
  const KvSegment::Slot slot = find_slot(probe, key);
  if (!slot) return false;
  const std::uint32_t class_index = class_of(probe.hash);
  const bool visible = !expired(*probe.segment->entry(slot), class_index);
  note_change(probe.hash, visible);
  if (probe.segment->entry(slot)->is_collection()) raise_hint(owner, probe.hash);
  take_out(owner, class_index, *probe.segment, slot, keeps_tree && visible);
  if (merge_around(class_index, probe.index)) {
    ++owner.version;
    ++owner.changes.merged;
  }
  return visible;
}

void KvTable::take_out(Owner& owner, std::uint32_t class_index, KvSegment& segment,
                       const KvSegment::Slot& slot, bool keeps_tree) {
  KvClass& key_class = directory_.state(class_index);
  before_change(&segment);
  const KvEntry& entry = *segment.entry(slot);
  key_class.hash.remove(entry.hash);
  owner.weight -= weight_of(entry);
  directory_.weight(class_index) -= weight_of(entry);
  --key_class.entries;
  count_in_space(class_index, entry.key_span(), entry.expires(), -1);
  key_class.expiring -= entry.expires() ? 1 : 0;
  if (entry.tree() != nullptr && !keeps_tree) {
    owner.discarded += trees_[class_index].discard(*entry.tree());
  }
  PieceRef first_piece = entry.first_piece();
  count_work(300 + std::uint64_t{entry.pieces()} * 128);
  if (first_piece != kNoPiece) {
    pieces_.resize(key_class.pieces, class_index, entry.key_span(), first_piece, 0);
  }
  segment.remove(slot, slot.bucket->tag[slot.index], entry_size(entry));
}

SegmentId KvTable::create(std::uint32_t key_class) {
  const SegmentId id = create_segment(segments_, key_class, static_cast<std::uint64_t>(reserved_));
  checked_[static_cast<std::uint32_t>(id)].reset();  // a load that failed may have left it set
  return id;
}

SegmentId KvTable::create(std::uint32_t key_class, std::uint32_t first, std::uint32_t last,
                          std::uint32_t average_entry_bytes, std::uint32_t bucket_count_max) {
  const SegmentId id = create(key_class);
  at(id).init(first, last, average_entry_bytes, bucket_count_max);
  return id;
}

bool KvTable::make_room(std::uint32_t key_class, std::uint32_t index, SlabSize wanted) {
  const SegmentId id = id_of(places(key_class)[index]);
  const KvSegment& segment = at(id);
  if (segment.load() + wanted.granules > kSegmentGranules / 4 * 3) {
    split(key_class, index);
    return true;
  }
  const std::uint32_t average =
      average_bytes(segment.heap.live + wanted.granules, segment.entry_count + 1);
  const SegmentId fresh =
      create(key_class, segment.first_position, segment.last_position, average, kBucketsMax);
  segment.for_each([&](const KvEntry& entry, std::uint16_t tag) { at(fresh).adopt(entry, tag); });
  directory_.set(key_class, index, place_of(fresh, at(fresh)));
  segments_.destroy(id);
  return false;
}

void KvTable::split(std::uint32_t key_class, std::uint32_t index) {
  const SegmentId id = id_of(places(key_class)[index]);
  const KvSegment& segment = at(id);
  const std::uint32_t average = average_bytes(segment.heap.live, segment.entry_count);
  // Not more buckets than now: all entries may go to one side, and must fit.
  const std::uint32_t buckets = segment.bucket_count;
  SegmentId left{};
  SegmentId right{};
  if (segment.first_position < segment.last_position) {
    const std::uint32_t cut = median_cut(segment);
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
  directory_.set(key_class, index, place_of(left, at(left)));
  directory_.insert(key_class, index + 1, place_of(right, at(right)));
  segments_.destroy(id);
  merge(key_class, index + 1);
  if (index > 0) merge(key_class, index - 1);
}

/// Whether anything was merged.
bool KvTable::merge_around(std::uint32_t key_class, std::uint32_t index) {
  if (places(key_class).size() == 1) return false;
  if (at(places(key_class)[index]).load() > kSegmentGranules / 2) return false;
  return merge(key_class, index) || (index > 0 && merge(key_class, index - 1));
}

/// Merges segment `index` with the one after it if they fill half a segment at most.
bool KvTable::merge(std::uint32_t key_class, std::uint32_t index) {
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
  const std::uint32_t average = average_bytes(at(left).heap.live + at(right).heap.live,
                                              at(left).entry_count + at(right).entry_count);
  const SegmentId merged =
      create(key_class, at(left).first_position, at(right).last_position, average, kBucketsMax);
  const auto adopt = [&](const KvEntry& entry, std::uint16_t tag) { at(merged).adopt(entry, tag); };
  at(left).for_each(adopt);
  at(right).for_each(adopt);
  directory_.erase(key_class, index + 1);
  directory_.set(key_class, index, place_of(merged, at(merged)));
  segments_.destroy(left);
  segments_.destroy(right);
  return true;
}

std::int64_t KvTable::remove(const KeyClasses& classes) {
  std::int64_t weight = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    segments_.before_class_emptied(c);
    for (const SegmentId id : segments_.segments_of(c)) {
      checked_[static_cast<std::uint32_t>(id)].reset();
      segments_.destroy(id);
    }
    weight += directory_.weight(c);
    directory_.clear(c);
    trees_[c].clear();
    watch_tables_[c] = nullptr;
    update_watched(c);
  }
  return weight;
}

std::int64_t KvTable::weight(const KeyClasses& classes) {
  std::int64_t sum = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    sum += directory_.weight(c);
  }
  return sum;
}

void KvTable::hashes(std::span<ContentHash> per_class) const {
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) per_class[c] = directory_.state(c).hash;
  per_class[kClockClass] += clock_hash();
}

}  // namespace annulus::statemachine::kv
