// The pieces of long values: five in a segment, which holds nothing else, and all of one key class.
// Workers that own different classes use them at a time.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>

#include "services/kv/table/kv_entry.h"
#include "services/kv/table/kv_segment_store.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {

/// A piece says whose it is: by that its value finds it again where segments have other ids.
struct KvPiece {
  std::uint64_t hash;       // of the data
  std::uint32_t unused;     // Stored segments may have any value here.
  std::uint16_t key_bytes;  // 0: free
  u16le index;              // in the value
  std::array<std::byte, 1'136> key;
  std::array<std::byte, kPieceBytes> data;

  Bytes key_span() const { return {key.data(), key_bytes}; }
  std::uint64_t computed_hash() const { return dataplane::hash_bytes(data); }
};
static_assert(sizeof(KvPiece) % 64 == 0 && sizeof(KvPiece::key) >= kKeyBytesMax);

/// One segment of them.
struct KvPieceSegment {
  SegmentHeader common;
  KvSegmentKind kind;
  std::uint32_t free;  // pieces
  // The class's segments with free pieces are a list. Ids + 1, 0 at its ends; in this process only.
  std::uint32_t before;
  std::uint32_t after;
  std::array<std::uint32_t, 12> zero;
  std::array<KvPiece, 5> pieces;

  /// Whether foreign bytes are one: free pieces counted, keys of this class, every hash right.
  bool sound(const KvPlacement& placement) const;
};
static_assert(sizeof(KvPieceSegment) <= kSegmentBytes);

class KvPieces {
 public:
  explicit KvPieces(KvSegmentStore& segments) : segments_(segments), links_(segments.count_max()) {}

  /// What is kept for each key class. Zero: it has no segments of pieces, or rebuild() is to come.
  struct Room {
    std::uint32_t first = 0;  // of the list
    bool operator==(const Room&) const = default;
  };

  const KvPiece& at(PieceRef ref) const {
    return segment(raw(ref) / kSlots - 1).pieces[raw(ref) % kSlots];
  }

  PieceRef next(PieceRef ref) const { return link_of(ref).next; }
  /// Returns the piece that comes `count` after `ref`. Behind the last one, that is kNoPiece.
  PieceRef skip(PieceRef ref, std::size_t count) const {
    for (; count != 0 && ref != kNoPiece; --count) ref = next(ref);
    return ref;
  }

  /// Makes `count` pieces of those of a key's value that start at `first`: the first ones stay, new
  /// ones are to be written.
  void resize(Room& room, std::uint32_t key_class, Bytes key, PieceRef& first, std::uint32_t count);
  /// Writes the pieces of a value from number `index` on: whole ones of `bytes`, which may be more.
  void write(PieceRef first, std::uint32_t index, Bytes bytes);
  /// Overwrites bytes that lie in the pieces of a value, and changes no other piece.
  void patch(PieceRef first, std::size_t offset, Bytes bytes);

  /// Gives the pieces of a value to another key, and returns the first one. If the class changes,
  /// the segments that they fill go with them, and only the other pieces are copied.
  PieceRef hand_over(Room& from, Room& to, std::uint32_t key_class, Bytes key, PieceRef first);

  /// These take the first piece of a value, and walk over the others only after they have changed.
  std::uint32_t count(PieceRef first) { return first == kNoPiece ? 0 : summed(first).count; }
  /// One hash of all pieces, 0 without any: from the hashes kept with them, or from their data.
  std::uint64_t hash(PieceRef first) { return first == kNoPiece ? 0 : summed(first).value_hash; }
  std::uint64_t computed_hash(PieceRef first) const;

  /// Takes in a segment that was installed, and is sound(): visits its pieces, not yet linked, by
  /// `visit(ref, piece)`.
  template <typename Visit>
  void adopt(Room& room, SegmentId id, Visit&& visit) {
    const auto index = static_cast<std::uint32_t>(id);
    KvPieceSegment& installed = mutable_segment(index);
    installed.before = installed.after = 0;
    if (installed.free > 0) push(room, index);
    for (std::uint32_t i = 0; i < installed.pieces.size(); ++i) {
      links_[index][i] = {installed.pieces[i].hash, kNoPiece};
      if (installed.pieces[i].key_bytes != 0) visit(ref_of(index, i), installed.pieces[i]);
    }
  }
  void link(PieceRef piece, PieceRef following) { link_of(piece).next = following; }

 private:
  static constexpr std::uint32_t kSlots = 8;  // for each segment in a PieceRef

  /// A small change or read of a long value walks over all its pieces. They lie at the same few
  /// offsets of their segments, so each step would miss the caches, and take many times what a
  /// script pays for it. The walks therefore read only this dense table.
  struct Link {
    std::uint64_t hash;  // a copy of KvPiece::hash
    PieceRef next;       // of the same value
    // The first piece of a value keeps these for all. A count of 0 means that they are unknown.
    std::uint32_t count;
    std::uint64_t value_hash;
    std::uint64_t hash_before;  // of the earlier pieces, while the first one's count is known
  };

  static std::uint32_t raw(PieceRef ref) { return static_cast<std::uint32_t>(ref); }
  static PieceRef ref_of(std::uint32_t id, std::uint32_t slot) {
    return PieceRef{(id + 1) * kSlots + slot};
  }
  const KvPieceSegment& segment(std::uint32_t id) const {
    return *reinterpret_cast<const KvPieceSegment*>(segments_.at(SegmentId{id}));
  }
  /// Every change of a segment goes through this, so that a checkpoint can copy it first.
  KvPieceSegment& mutable_segment(std::uint32_t id) {
    segments_.before_change(SegmentId{id});
    return *reinterpret_cast<KvPieceSegment*>(segments_.at(SegmentId{id}));
  }
  KvPiece& mutable_at(PieceRef ref) {
    return mutable_segment(raw(ref) / kSlots - 1).pieces[raw(ref) % kSlots];
  }
  const Link& link_of(PieceRef ref) const {
    return links_[raw(ref) / kSlots - 1][raw(ref) % kSlots];
  }
  Link& link_of(PieceRef ref) { return links_[raw(ref) / kSlots - 1][raw(ref) % kSlots]; }
  const Link& summed(PieceRef first);
  std::uint32_t sum_from(PieceRef first, PieceRef changed, std::uint64_t sum);
  void set_key(PieceRef piece, Bytes key);
  PieceRef take(Room& room, std::uint32_t key_class);
  void give_back(Room& room, PieceRef piece);
  void push(Room& room, std::uint32_t id);
  void unlink(Room& room, std::uint32_t id);

  KvSegmentStore& segments_;
  SegmentTable<std::array<Link, kSlots>> links_;
};

/// The value of an entry, where it lies. Of no entry: empty.
class KvValue {
 public:
  KvValue(const KvPieces& pieces, const KvEntry* entry) : pieces_(pieces), entry_(entry) {}

  std::uint32_t size() const { return entry_ == nullptr ? 0 : entry_->value_bytes(); }
  /// Copies as many bytes as `to` has, from `first` on. The value has them.
  void copy(std::size_t first, std::span<std::byte> to) const {
    if (to.empty()) return;
    if (entry_->pieces() != 0) return copy_long(first, to);
    count_bytes(to.size());
    std::memcpy(to.data(), entry_->tail() + first, to.size());
  }
  /// Calls `visit(part)` for the parts in which the `bytes` from `first` on lie. The value has
  /// them. It counts the same work as copy().
  template <typename Visit>
  void for_each_part(std::size_t first, std::size_t bytes, const Visit& visit) const {
    if (bytes == 0) return;
    count_bytes(bytes);
    count_work(first / kPieceBytes * 32);  // for the way to the first piece
    const std::size_t end = first + bytes;
    const std::size_t tail_begin = std::size_t{entry_->pieces()} * kPieceBytes;
    PieceRef ref =
        first < tail_begin ? pieces_.skip(entry_->first_piece(), first / kPieceBytes) : kNoPiece;
    for (; first < std::min(end, tail_begin); ref = pieces_.next(ref)) {
      const Bytes rest = Bytes{pieces_.at(ref).data}.subspan(first % kPieceBytes);
      visit(rest.first(std::min(rest.size(), end - first)));
      first += rest.size();
    }
    if (first < end) visit(entry_->tail_span().subspan(first - tail_begin, end - first));
  }
  bool operator==(Bytes other) const;

 private:
  void copy_long(std::size_t first, std::span<std::byte> to) const;

  const KvPieces& pieces_;
  const KvEntry* entry_;
};

/// Whether foreign bytes are a sound segment, of any kind. That entries and pieces belong
/// together shows when all segments are there.
bool sound_segment(const std::byte* segment, const KvPlacement& placement = {});

}  // namespace annulus::statemachine::kv
