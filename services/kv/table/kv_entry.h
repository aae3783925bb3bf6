// One key and its value, as they lie in a segment. What is stored once is read for ever: bits that
// have no meaning yet are zero, part of the hash, and checked.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>

#include "dataplane/hash.h"
#include "services/kv/collections/field_times.h"
#include "services/kv/kv_codec.h"
#include "statemachine/storage/slab.h"

namespace annulus::statemachine::kv {

/// Of a long value, all but the end lies in pieces of this size, elsewhere (kv_pieces.h).
constexpr std::uint32_t kPieceBytes = 50 * 1024;
constexpr std::uint32_t tail_bytes_of(std::size_t value_bytes) {
  return static_cast<std::uint32_t>(value_bytes < kPieceBytes ? value_bytes
                                                              : value_bytes % kPieceBytes);
}
/// Where a piece lies in this process. 0: nowhere.
enum class PieceRef : std::uint32_t {};
constexpr PieceRef kNoPiece{0};

/// When an entry ends, in ms of the ordered clock (kv_clock.h): from then on it is absent. 0:
/// never.
using Expiry = std::uint64_t;
constexpr Expiry kNoExpiry = 0;
constexpr Expiry kExpiryMax = kTimeMax;
/// Subtracting 1 makes kNoExpiry the latest time.
constexpr Expiry earlier_expiry(Expiry a, Expiry b) { return std::min(a - 1, b - 1) + 1; }

/// An entry's Expiry, with its KvType in the top byte. A string that does not expire has none.
using Extension = std::uint64_t;
constexpr std::uint32_t kTypeShift = 56;
constexpr Extension extension_of(KvType type, Expiry expiry) {
  return Extension{static_cast<std::uint8_t>(type)} << kTypeShift | expiry;
}
/// From feature level 4 on, this bit marks a hash that has FieldTimes.
constexpr Extension kHasFieldTimes = Extension{1} << 63U;
constexpr KvType type_in(Extension extension) {
  return static_cast<KvType>((extension & ~kHasFieldTimes) >> kTypeShift);
}

/// The key follows, then the tail of the value, then the Extension if extended(). Then, if there
/// are pieces, a PieceRef of the first, and from kManyPieces on their number as a u32. The value of
/// a collection is in collection_head.h.
struct KvEntry {
  std::uint64_t hash;        // of key, value and shape: this entry's part of the state hash
  std::uint32_t position;    // part of the key's hash
  std::uint16_t tail_bytes;  // of the value: what whole pieces leave
  std::uint16_t shape;  // from the low end: 10 bits: bytes of the key, less one; 5 bits: number
                        // of pieces, at most kManyPieces; 1 bit: extended()

  static constexpr std::uint32_t kKeyBits = 10;
  static constexpr std::uint32_t kPieceBits = 5;
  static constexpr std::uint32_t kManyPieces = (1u << kPieceBits) - 1;
  static constexpr std::uint32_t kExtensionBytes = 8;
  static constexpr std::uint16_t shape_of(std::size_t key_bytes, std::size_t value_bytes,
                                          Extension extension) {
    const std::size_t pieces = std::min<std::size_t>(value_bytes / kPieceBytes, kManyPieces);
    return static_cast<std::uint16_t>((key_bytes - 1) | pieces << kKeyBits |
                                      (extension == 0 ? 0u : 1u) << (kKeyBits + kPieceBits));
  }
  std::uint32_t key_bytes() const { return (shape & ((1u << kKeyBits) - 1)) + 1; }
  /// The number of pieces as far as the shape tells it, which decides the size of the entry.
  std::uint32_t pieces_in_shape() const { return shape >> kKeyBits & kManyPieces; }
  std::uint32_t pieces() const {
    if (pieces_in_shape() != kManyPieces) [[likely]] {
      return pieces_in_shape();
    }
    return *reinterpret_cast<const u32le*>(end_of_content() + sizeof(PieceRef));
  }
  /// The shape, the length of the tail and the extension are set already.
  void set_pieces(std::uint32_t count) {
    if (count < kManyPieces) return;
    const u32le wire = count;
    std::memcpy(const_cast<std::byte*>(end_of_content()) + sizeof(PieceRef), &wire, sizeof(wire));
  }
  std::uint32_t value_bytes() const { return pieces() * kPieceBytes + tail_bytes; }
  bool extended() const { return shape >> (kKeyBits + kPieceBits) != 0; }
  std::uint32_t extension_bytes() const { return extended() ? kExtensionBytes : 0; }

  std::byte* key() { return reinterpret_cast<std::byte*>(this + 1); }
  const std::byte* key() const { return reinterpret_cast<const std::byte*>(this + 1); }
  std::byte* tail() { return key() + key_bytes(); }
  const std::byte* tail() const { return key() + key_bytes(); }
  Bytes key_span() const { return {key(), key_bytes()}; }
  /// All of the value if pieces() is 0.
  Bytes tail_span() const { return {tail(), tail_bytes}; }

  Extension extension() const {
    u64le extension = 0;
    if (extended()) std::memcpy(&extension, tail() + tail_bytes, sizeof(extension));
    return extension;
  }
  void set_extension(Extension extension) {
    const u64le wire = extension;
    std::memcpy(tail() + tail_bytes, &wire, sizeof(wire));
  }
  Expiry expiry() const { return extension() & kExpiryMax; }
  bool expires() const { return expiry() != kNoExpiry; }
  bool has_field_times() const { return (extension() & kHasFieldTimes) != 0; }
  /// When the key disappears: at its own expiry time, or with its last field.
  Expiry end() const {
    return has_field_times() ? earlier_expiry(expiry(), field_times_in(tail()).end) : expiry();
  }
  /// When the key or the first of its fields expires, and a sweep has something to remove.
  Expiry first_expiry() const {
    return has_field_times() ? earlier_expiry(expiry(), field_times_in(tail()).first) : expiry();
  }
  // `now` is the ordered clock.
  bool expired(std::uint64_t now) const { return end() - 1 < now; }
  bool needs_sweep(std::uint64_t now) const { return first_expiry() - 1 < now; }
  /// Whether a key that has expired has done so because its last field has.
  bool ends_with_fields() const { return end() != expiry(); }
  KvType type() const { return type_in(extension()); }
  bool is_collection() const { return extension() > kExpiryMax; }
  /// Null unless it is a collection that is not packed.
  const TreeHead* tree() const { return is_collection() ? tree_in(tail()) : nullptr; }

  PieceRef first_piece() const {
    PieceRef first = kNoPiece;
    if (pieces_in_shape() != 0) std::memcpy(&first, end_of_content(), sizeof(first));
    return first;
  }
  void set_first_piece(PieceRef first) {
    std::memcpy(const_cast<std::byte*>(end_of_content()), &first, sizeof(first));
  }

  /// What `hash` must be, if that of the value's pieces is `pieces_hash` (0: none). The shape keeps
  /// ("a", "bc") apart from ("ab", "c").
  std::uint64_t computed_hash(std::uint64_t pieces_hash) const {
    if (is_collection()) [[unlikely]] {
      // The number of the root page differs between replicas.
      return dataplane::hash_bytes({tail() + sizeof(TreeHead::root), end_of_content()},
                                   dataplane::hash_bytes(key_span()));
    }
    return hash_of({key(), end_of_content()}, pieces_hash);
  }
  /// The hash of a string whose key, tail and extension are `content`.
  std::uint64_t hash_of(Bytes content, std::uint64_t pieces_hash) const {
    return dataplane::hash_bytes(content, pieces_hash + shape + 1);
  }
  bool has_key(Bytes wanted) const {
    if (key_bytes() != wanted.size()) return false;
    if (wanted.size() == 8) return std::memcmp(key(), wanted.data(), 8) == 0;
    return std::memcmp(key(), wanted.data(), wanted.size()) == 0;
  }

 private:
  const std::byte* end_of_content() const { return tail() + tail_bytes + extension_bytes(); }
};
static_assert(sizeof(KvEntry) == 16);
static_assert(kKeyBytesMax <= 1u << KvEntry::kKeyBits);
static_assert(kValueBytesMaxAtLevel1 / kPieceBytes < KvEntry::kManyPieces);

constexpr std::uint32_t entry_bytes(std::size_t key_bytes, std::size_t value_bytes,
                                    std::uint32_t extension_bytes) {
  std::size_t ref = value_bytes < kPieceBytes ? 0 : sizeof(PieceRef);
  if (value_bytes >= std::size_t{KvEntry::kManyPieces} * kPieceBytes) ref += sizeof(u32le);
  return static_cast<std::uint32_t>(sizeof(KvEntry) + key_bytes + tail_bytes_of(value_bytes) +
                                    extension_bytes + ref);
}
inline std::uint32_t entry_bytes(const KvEntry& entry) {
  return entry_bytes(entry.key_bytes(), entry.pieces_in_shape() * kPieceBytes + entry.tail_bytes,
                     entry.extension_bytes());
}

/// What an entry weighs, wherever its value lies. One with an extension
/// counts as if its value were KvEntry::kExtensionBytes longer.
constexpr std::uint32_t entry_weight(std::size_t key_bytes, std::size_t value_bytes) {
  const std::size_t bytes = sizeof(KvEntry) + key_bytes + value_bytes;
  return granules_of(static_cast<std::uint32_t>(bytes)) * kGranuleBytes + 8;
}
inline std::int64_t tree_weight(const TreeHead* tree) {
  return tree == nullptr ? 0 : static_cast<std::int64_t>(tree->weight.get());
}
inline std::int64_t entry_weight(const KvEntry& entry) {
  return entry_weight(entry.key_bytes(), entry.value_bytes() + entry.extension_bytes()) +
         tree_weight(entry.tree());
}

/// What a key with an expiry time weighs more, for its place in the ExpiryIndex. It is never part
/// of entry_weight() or of the directory's totals, which are the same at every feature level.
constexpr std::uint32_t kIndexWeight = 32;
static_assert(kIndexWeight <= entry_weight(1, KvEntry::kExtensionBytes));
constexpr std::int64_t index_weight_at(Rules rules) {
  return rules.weighs_expiry_index() ? kIndexWeight : 0;
}
/// What an entry counts toward the memory limit.
inline std::int64_t counted_weight(const KvEntry& entry, Rules rules) {
  return entry_weight(entry) + (entry.expires() ? index_weight_at(rules) : 0);
}

constexpr std::uint32_t kEntryBytesMin = 32;  // a key has a byte, a block whole granules
constexpr SlabSize entry_size(std::uint32_t entry_bytes) {
  return slab_size(granules_of(entry_bytes));
}
inline SlabSize entry_size(const KvEntry& entry) { return entry_size(entry_bytes(entry)); }
/// The greatest one there can be.
constexpr SlabSize kEntrySizeMax = entry_size(entry_bytes(
    kKeyBytesMax, (KvEntry::kManyPieces + 1) * kPieceBytes - 1, KvEntry::kExtensionBytes));

}  // namespace annulus::statemachine::kv
