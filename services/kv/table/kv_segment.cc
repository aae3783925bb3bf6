#include "services/kv/table/kv_segment.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "services/kv/collections/item_run.h"

namespace annulus::statemachine::kv {

namespace {
constexpr std::uint32_t kHeaderGranules = sizeof(KvSegment) / kGranuleBytes;
constexpr std::uint32_t kBucketGranules = sizeof(KvBucket) / kGranuleBytes;

/// The entry lies within its segment.
bool has_sound_length(const KvEntry& entry) {
  return entry.pieces() >= entry.pieces_in_shape() &&
         std::uint64_t{entry.pieces()} * kPieceBytes + entry.tail_bytes <= kValueBytesMax;
}

/// For a collection this includes the value, but not the pages of a tree.
bool has_sound_extension(const KvEntry& entry) {
  if (!entry.is_collection()) return entry.extended() == entry.expires();
  if (entry.type() > kLastType || entry.pieces() != 0 || entry.tail_bytes < sizeof(u32le)) {
    return false;
  }
  const bool has_times = entry.has_field_times();
  if (has_times && entry.type() != KvType::kHash) return false;
  if (const TreeHead* const head = entry.tree()) {
    return entry.tail_bytes == (has_times ? sizeof(TimedTreeHead) : sizeof(TreeHead)) &&
           head->weight > kPackedWeightMax && head->weight < std::uint64_t{1} << 40U;
  }
  const std::string_view run = as_text(entry.tail_span().subspan(sizeof(u32le)));
  return run.size() <= sizeof(u16le) + kPackedWeightMax && RunView::sound(run, false) &&
         RunView(run.data()).bytes() == run.size() && RunView(run.data()).count() != 0 &&
         (!has_times || FieldTimes::is_in(decode_item(RunView(run.data())[0])));
}

bool has_sound_flush_marks(const KvSegment& segment) {
  const FlushMarks& marks = segment.flush_marks();
  const SlabOffset highest = std::ranges::max(marks.top);
  return highest <= segment.heap.top && marks.is_set == (highest != 0 ? 1 : 0);
}
}  // namespace

void KvSegment::init(std::uint32_t first, std::uint32_t last, std::uint32_t average_entry_bytes,
                     std::uint32_t bucket_count_max) {
  kind = KvSegmentKind::kEntries;
  first_position = first;
  last_position = last;
  // A full heap then fills about eleven slots of fifteen.
  const auto per_bucket = static_cast<std::uint32_t>(11 * average_entry_bytes + sizeof(KvBucket));
  const std::uint32_t wanted = (kSegmentBytes - sizeof(KvSegment)) / per_bucket;
  bucket_count = std::clamp(wanted, 4u, bucket_count_max);
  entry_count = 0;
  heap.init(kHeaderGranules + bucket_count * kBucketGranules, kSegmentGranules);
  common.used_bytes = heap.top * kGranuleBytes;
}

KvSegment::Slot KvSegment::find(std::uint32_t home, std::uint16_t tag, Bytes key) {
  KvBucket* bucket = &buckets()[home];
  const std::uint32_t reach = bucket->reach;
  for (std::uint32_t distance = 0;; ++distance) {
    for (std::uint32_t mask = bucket->match(tag); mask != 0; mask &= mask - 1) {
      const auto index = static_cast<std::uint32_t>(std::countr_zero(mask));
      if (entry(bucket->offset[index])->has_key(key)) return {bucket, index};
    }
    if (distance == reach) return {};
    bucket = &buckets()[home + distance + 1 < bucket_count ? home + distance + 1
                                                           : home + distance + 1 - bucket_count];
  }
}

SlabOffset KvSegment::allocate_beside_flushed(Bytes key, SlabSize size) {
  SlabOffset& first_free = heap.free[size.index];
  if (first_free >= flush_marks().top[space_of(as_text(key))]) return heap.allocate(base(), size);
  const SlabOffset skipped = std::exchange(first_free, 0);
  const SlabOffset offset = heap.allocate(base(), size);
  first_free = skipped;
  return offset;
}

void KvSegment::insert(SlabOffset offset, std::uint32_t position, std::uint16_t tag) {
  const std::uint32_t home = home_of(position, tag, bucket_count);
  for (std::uint32_t distance = 0; distance < bucket_count; ++distance) {
    const std::uint32_t at = home + distance;
    KvBucket& bucket = buckets()[at < bucket_count ? at : at - bucket_count];
    const std::uint32_t mask = bucket.match(0);
    if (mask == 0) continue;
    const auto index = static_cast<std::uint32_t>(std::countr_zero(mask));
    bucket.tag[index] = tag;
    bucket.offset[index] = offset;
    if (distance > 0) {
      KvBucket& origin = buckets()[home];
      ++origin.displaced;
      origin.reach = static_cast<std::uint16_t>(std::max<std::uint32_t>(origin.reach, distance));
    }
    ++entry_count;
    return;
  }
  CHECK(false && "insert into a segment whose index is full");
}

void KvSegment::remove(const Slot& slot, std::uint16_t tag, SlabSize size) {
  const SlabOffset offset = slot.bucket->offset[slot.index];
  KvBucket& home = buckets()[home_of(entry(offset)->position, tag, bucket_count)];
  if (&home != slot.bucket && --home.displaced == 0) home.reach = 0;
  slot.bucket->tag[slot.index] = 0;
  slot.bucket->offset[slot.index] = 0;
  heap.release(base(), offset, size);
  --entry_count;
}

[[gnu::flatten]] void KvSegment::adopt(const KvEntry& from, std::uint16_t tag) {
  const std::uint32_t bytes = entry_bytes(from);
  const SlabOffset offset = heap.allocate(base(), slab_size(granules_of(bytes)));
  CHECK(offset != 0);
  std::memcpy(static_cast<void*>(entry(offset)), &from, bytes);
  insert(offset, from.position, tag);
  note_expiry(from.first_expiry());
  common.used_bytes = heap.top * kGranuleBytes;
}

bool KvSegment::sound(const KvPlacement& placement) const {
  SlabCheck check;
  if (common.used_bytes < sizeof(KvSegment) || kind != KvSegmentKind::kEntries ||
      expiry_first > kExpiryMax || first_position > last_position || bucket_count == 0 ||
      bucket_count > (common.used_bytes - sizeof(KvSegment)) / 64 ||
      heap.begin != kHeaderGranules + bucket_count * kBucketGranules ||
      common.used_bytes != std::uint64_t{heap.top} * kGranuleBytes ||
      !has_sound_flush_marks(*this) || !check.start(heap, kSegmentGranules)) {
    return false;
  }
  std::vector<std::uint32_t> displaced(bucket_count, 0);
  std::uint32_t entries = 0;
  for (std::uint32_t b = 0; b < bucket_count; ++b) {
    const KvBucket& bucket = buckets()[b];
    for (std::uint32_t i = 0; i < KvBucket::kSlots; ++i) {
      if (bucket.tag[i] == 0) continue;
      const std::uint32_t at = bucket.offset[i];
      if (at < heap.begin || at >= heap.top) return false;
      const KvEntry& entry = *this->entry(bucket.offset[i]);
      if (entry.key_bytes() > kKeyBytesMax || entry.tail_bytes >= kPieceBytes ||
          !check.block(at, entry_size(entry).granules) || !has_sound_length(entry) ||
          !has_sound_extension(entry)) {
        return false;
      }
      if (earlier_expiry(entry.first_expiry(), expiry_first) != expiry_first) return false;
      const std::uint64_t key_hash = placement.hash_of(entry.key_span());
      if (class_of(key_hash) != common.key_class || position_of(key_hash) != entry.position ||
          tag_of(key_hash) != bucket.tag[i] || entry.position < first_position ||
          entry.position > last_position ||
          (entry.pieces() == 0 && entry.hash != entry.computed_hash(0))) {
        return false;
      }
      const std::uint32_t home = home_of(entry.position, bucket.tag[i], bucket_count);
      const std::uint32_t distance = b >= home ? b - home : b + bucket_count - home;
      if (distance > buckets()[home].reach) return false;
      displaced[home] += distance > 0 ? 1 : 0;
      ++entries;
    }
  }
  for (std::uint32_t b = 0; b < bucket_count; ++b) {
    const KvBucket& bucket = buckets()[b];
    if (bucket.displaced != displaced[b] || bucket.reach >= bucket_count) return false;
  }
  return entries == entry_count && check.finish(heap, base());
}

}  // namespace annulus::statemachine::kv
