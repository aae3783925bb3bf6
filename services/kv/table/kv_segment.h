// Inside one segment of the key-value service: a table of cache-line buckets and a heap of entries.
// Offsets only. Which keys belong to a segment is decided in kv_index.h.
//
//   | KvSegment header | buckets, one cache line each | heap of entries, 16-byte granules |
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#if defined(__SSE2__)
#include <emmintrin.h>
#endif

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_entry.h"
#include "services/kv/table/kv_placement.h"
#include "statemachine/segment.h"
#include "statemachine/storage/slab.h"

namespace annulus::statemachine::kv {

constexpr std::uint32_t kSegmentBytes = 256 * 1024;
constexpr std::uint32_t kSegmentGranules = kSegmentBytes / kGranuleBytes;

/// A key's 64-bit hash, split: 8 bits of key class, 32 of position (a segment holds a range of
/// positions), and at the low end 15 of tag, which with the position give the bucket.
constexpr std::uint32_t kKeyClasses = 256;
constexpr std::uint32_t class_of(std::uint64_t hash) {
  return static_cast<std::uint32_t>(hash >> 56);
}
constexpr std::uint32_t position_of(std::uint64_t hash) {
  return static_cast<std::uint32_t>(hash >> 24);
}
/// Never 0, which marks an empty slot.
constexpr std::uint16_t tag_of(std::uint64_t hash) {
  return static_cast<std::uint16_t>(hash | 0x8000);
}

/// Fifteen slots in a cache line. Entries whose home is full go to a later bucket; the home counts
/// them, and keeps how far the farthest has gone.
struct alignas(64) KvBucket {
  static constexpr std::uint32_t kSlots = 15;
  std::uint16_t tag[kSlots];
  std::uint16_t displaced;
  SlabOffset offset[kSlots];
  std::uint16_t reach;

  /// A bit for each slot that has `wanted`.
  std::uint32_t match(std::uint16_t wanted) const {
#if defined(__SSE2__)
    const auto* lines = reinterpret_cast<const __m128i*>(tag);
    const __m128i all = _mm_set1_epi16(static_cast<short>(wanted));
    const __m128i low = _mm_cmpeq_epi16(_mm_load_si128(lines), all);
    const __m128i high = _mm_cmpeq_epi16(_mm_load_si128(lines + 1), all);
    return static_cast<std::uint32_t>(_mm_movemask_epi8(_mm_packs_epi16(low, high))) & 0x7fff;
#else
    std::uint32_t mask = 0;
    for (std::uint32_t i = 0; i < kSlots; ++i) mask |= std::uint32_t{tag[i] == wanted} << i;
    return mask;
#endif
  }
};
static_assert(sizeof(KvBucket) == 64);

/// What a segment of the service holds: this follows the common header.
enum class KvSegmentKind : std::uint32_t {
  kEntries = 1,
  kPieces = 2,
  kClock = 3,
  kWatches = 4,
  kPages = 5,
};

/// Says which entries of a segment were flushed and are not freed yet (kv_garbage.h). It lies in
/// the padding of the common header, and is all zeros below level 3.
struct FlushMarks {
  std::uint16_t is_set;
  /// For each key space, the top of the heap when that space was last flushed.
  std::array<SlabOffset, kKeySpaces> top;
};
static_assert(sizeof(FlushMarks) <= sizeof(SegmentHeader::pad));

/// First bytes of a segment of entries, and what can be done with it.
struct alignas(64) KvSegment {
  SegmentHeader common;
  KvSegmentKind kind;
  std::uint32_t first_position;  // the closed range of positions it holds
  std::uint32_t last_position;
  std::uint32_t bucket_count;
  std::uint32_t entry_count;
  SlabHeap heap;
  u64le expiry_first;  // No key or field expires before it. 0: none expires.

  /// Where an entry hangs. No entry: `bucket` is null.
  struct Slot {
    KvBucket* bucket = nullptr;
    std::uint32_t index = 0;
    explicit operator bool() const { return bucket != nullptr; }
  };

  /// Lays out a fresh segment for entries of that size on average (kEntryBytesMin at least).
  void init(std::uint32_t first, std::uint32_t last, std::uint32_t average_entry_bytes,
            std::uint32_t bucket_count_max);

  std::byte* base() { return reinterpret_cast<std::byte*>(this); }
  const std::byte* base() const { return reinterpret_cast<const std::byte*>(this); }
  KvBucket* buckets() { return reinterpret_cast<KvBucket*>(this + 1); }
  const KvBucket* buckets() const { return reinterpret_cast<const KvBucket*>(this + 1); }
  KvEntry* entry(SlabOffset offset) {
    return reinterpret_cast<KvEntry*>(base() + std::size_t{offset} * kGranuleBytes);
  }
  const KvEntry* entry(SlabOffset offset) const {
    return reinterpret_cast<const KvEntry*>(base() + std::size_t{offset} * kGranuleBytes);
  }
  KvEntry* entry(const Slot& slot) { return entry(slot.bucket->offset[slot.index]); }

  /// The home bucket of a key in a segment of `bucket_count` buckets. Position and tag alone give
  /// it, so that entries move to other segments without hashing their keys again.
  static std::uint32_t home_of(std::uint32_t position, std::uint16_t tag,
                               std::uint32_t bucket_count) {
    const std::uint64_t bits = (std::uint64_t{position} << 16 | tag) * 0x9e3779b97f4a7c15ull;
    return static_cast<std::uint32_t>((bits >> 32) * bucket_count >> 32);
  }

  Slot find(std::uint32_t home, std::uint16_t tag, Bytes key);

  FlushMarks& flush_marks() { return *reinterpret_cast<FlushMarks*>(common.pad); }
  const FlushMarks& flush_marks() const { return *reinterpret_cast<const FlushMarks*>(common.pad); }
  bool has_flush_marks() const { return flush_marks().is_set != 0; }
  /// The entry lies in this segment.
  bool is_flushed(const KvEntry& entry) const {
    const auto offset = (reinterpret_cast<const std::byte*>(&entry) - base()) / kGranuleBytes;
    return has_flush_marks() && offset < flush_marks().top[space_of(as_text(entry.key_span()))];
  }
  /// Returns a block in which an entry with this key does not count as flushed, or 0.
  SlabOffset allocate_beside_flushed(Bytes key, SlabSize size);

  /// Whether one more entry, or one of another size, finds room as things are.
  bool index_full() const { return !has_slots(1); }
  bool has_slots(std::uint32_t entries) const { return entry_count + entries <= bucket_count * 12; }

  /// Hangs a block into the index. index_full() is false.
  void insert(SlabOffset offset, std::uint32_t position, std::uint16_t tag);
  void remove(const Slot& slot, std::uint16_t tag, SlabSize size);

  /// Granules that the entries would take in a freshly laid out segment, index included.
  std::uint32_t load() const { return load_of(heap.live, entry_count); }
  static std::uint32_t load_of(std::uint32_t granules, std::uint32_t entries) {
    return granules + (entries * 64 + 175) / 176;
  }

  /// An entry was written that ends then, or never does.
  void note_expiry(Expiry expiry) {
    if (expiry != kNoExpiry && (expiry_first == kNoExpiry || expiry < expiry_first)) {
      expiry_first = expiry;
    }
  }

  /// Takes over a copy of an entry of another segment. There is room.
  void adopt(const KvEntry& from, std::uint16_t tag);

  /// Calls `visit(slot, entry)` for every entry, which it may remove.
  template <typename Visit>
  void for_each_slot(Visit&& visit) {
    for (std::uint32_t b = 0; b < bucket_count; ++b) {
      KvBucket& bucket = buckets()[b];
      for (std::uint32_t i = 0; i < KvBucket::kSlots; ++i) {
        if (bucket.tag[i] != 0) visit(Slot{&bucket, i}, *entry(bucket.offset[i]));
      }
    }
  }

  /// Calls `visit(entry)` for every entry that was not flushed.
  template <typename Visit>
  void for_each_live(Visit&& visit) const {
    for_each([&](const KvEntry& entry, std::uint16_t) {
      if (!is_flushed(entry)) visit(entry);
    });
  }

  /// Calls `visit(entry, tag)` for every entry.
  template <typename Visit>
  void for_each(Visit&& visit) const {
    for (std::uint32_t b = 0; b < bucket_count; ++b) {
      const KvBucket& bucket = buckets()[b];
      for (std::uint32_t i = 0; i < KvBucket::kSlots; ++i) {
        if (bucket.tag[i] != 0) visit(*entry(bucket.offset[i]), bucket.tag[i]);
      }
    }
  }

  /// Whether foreign bytes are a sound segment: every offset inside, every entry findable, no block
  /// twice, every hash right that can be told without pieces.
  bool sound(const KvPlacement& placement) const;
};
static_assert(sizeof(KvSegment) % 64 == 0);
constexpr std::uint32_t kBucketsMax =
    (kSegmentBytes - sizeof(KvSegment)) / (11 * kEntryBytesMin + sizeof(KvBucket));
/// A segment that is three quarters full fits a fresh layout, whatever its bucket count.
static_assert(sizeof(KvSegment) + kBucketsMax * sizeof(KvBucket) < kSegmentBytes / 4);
/// The greatest entry fits an empty segment twice over, whatever its bucket count.
static_assert(kEntrySizeMax.granules * 3 < kSegmentGranules);

}  // namespace annulus::statemachine::kv
