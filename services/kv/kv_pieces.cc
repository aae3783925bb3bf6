#include "services/kv/kv_pieces.h"

#include <algorithm>
#include <map>
#include <utility>

#include "services/kv/collections/page_heap.h"
#include "services/kv/kv_clock.h"
#include "services/kv/table/kv_watch_table.h"

namespace annulus::statemachine::kv {

void KvPieces::resize(Room& room, std::uint32_t key_class, Bytes key, PieceRef& first,
                      std::uint32_t count) {
  if (first != kNoPiece && count != 0 && link_of(first).count == count) return;
  PieceRef last = kNoPiece;
  PieceRef rest = first;
  std::uint32_t index = 0;
  for (; index < count && rest != kNoPiece; ++index) {
    last = rest;
    rest = next(rest);
  }
  const auto hang = [&](PieceRef piece) {
    (last == kNoPiece ? first : link_of(last).next) = piece;
  };
  if (rest != kNoPiece) hang(kNoPiece);
  while (rest != kNoPiece) {
    const PieceRef given = rest;
    rest = next(given);
    give_back(room, given);
  }
  for (; index < count; ++index) {
    const PieceRef fresh = take(room, key_class);
    link_of(fresh).next = kNoPiece;
    mutable_at(fresh).index = static_cast<std::uint16_t>(index);
    set_key(fresh, key);
    hang(fresh);
    last = fresh;
  }
  if (first != kNoPiece) link_of(first).count = 0;
}

void KvPieces::set_key(PieceRef piece, Bytes key) {
  KvPiece& named = mutable_at(piece);
  named.key_bytes = static_cast<std::uint16_t>(key.size());
  std::memcpy(named.key.data(), key.data(), key.size());
}

PieceRef KvPieces::hand_over(Room& from, Room& to, std::uint32_t key_class, Bytes key,
                             PieceRef first) {
  std::map<std::uint32_t, std::size_t> pieces_by_segment;
  for (PieceRef ref = first; ref != kNoPiece; ref = next(ref)) {
    ++pieces_by_segment[raw(ref) / kSlots - 1];
  }
  for (const auto [id, pieces] : pieces_by_segment) {
    // A full segment is in no list.
    if (pieces == segment(id).pieces.size()) segments_.reassign(SegmentId{id}, key_class);
  }
  for (PieceRef* ref = &first; *ref != kNoPiece; ref = &link_of(*ref).next) {
    if (segment(raw(*ref) / kSlots - 1).common.key_class != key_class) {
      const PieceRef old = std::exchange(*ref, take(to, key_class));
      mutable_at(*ref) = at(old);
      link_of(*ref) = link_of(old);
      give_back(from, old);
    }
    set_key(*ref, key);
  }
  return first;
}

void KvPieces::write(PieceRef first, std::uint32_t index, Bytes bytes) {
  if (bytes.size() < kPieceBytes) return;
  link_of(first).count = 0;
  for (first = skip(first, index); first != kNoPiece; first = next(first)) {
    KvPiece& piece = mutable_at(first);
    std::memcpy(piece.data.data(), bytes.data(), kPieceBytes);
    link_of(first).hash = piece.hash = piece.computed_hash();
    bytes = bytes.subspan(kPieceBytes);
  }
}

void KvPieces::patch(PieceRef first, std::size_t offset, Bytes bytes) {
  count_work(kPieceBytes / 2);  // for the hash of a piece
  count_bytes(bytes.size());
  const PieceRef changed = skip(first, offset / kPieceBytes);
  offset %= kPieceBytes;
  for (PieceRef ref = changed; !bytes.empty(); ref = next(ref), offset = 0) {
    KvPiece& piece = mutable_at(ref);
    const std::size_t count = std::min(kPieceBytes - offset, bytes.size());
    std::memcpy(&piece.data[offset], bytes.data(), count);
    link_of(ref).hash = piece.hash = piece.computed_hash();
    bytes = bytes.subspan(count);
  }
  if (link_of(first).count != 0 && changed != kNoPiece) {
    sum_from(first, changed, link_of(changed).hash_before);
  }
}

namespace {
std::uint64_t add_hash(std::uint64_t sum, std::uint64_t hash) {
  return dataplane::hash_bytes(std::as_bytes(std::span{&hash, 1}), sum);
}
}  // namespace

/// `sum` is the hash of the pieces before `changed`. Returns the number of the others.
std::uint32_t KvPieces::sum_from(PieceRef first, PieceRef changed, std::uint64_t sum) {
  std::uint32_t count = 0;
  for (; changed != kNoPiece; ++count) {
    Link& link = link_of(changed);
    link.hash_before = sum;
    sum = add_hash(sum, link.hash);
    changed = link.next;
  }
  link_of(first).value_hash = sum;
  return count;
}

const KvPieces::Link& KvPieces::summed(PieceRef first) {
  Link& head = link_of(first);
  if (head.count == 0) head.count = sum_from(first, first, 0);
  return head;
}

std::uint64_t KvPieces::computed_hash(PieceRef first) const {
  std::uint64_t sum = 0;
  for (; first != kNoPiece; first = next(first)) sum = add_hash(sum, at(first).computed_hash());
  return sum;
}

PieceRef KvPieces::take(Room& room, std::uint32_t key_class) {
  if (room.first == 0) {
    const auto id = static_cast<std::uint32_t>(segments_.allocate(key_class));
    KvPieceSegment& fresh = mutable_segment(id);
    fresh.kind = KvSegmentKind::kPieces;
    fresh.free = static_cast<std::uint32_t>(fresh.pieces.size());
    push(room, id);
  }
  const std::uint32_t id = room.first - 1;
  KvPieceSegment& from = mutable_segment(id);
  std::uint32_t slot = 0;
  while (from.pieces[slot].key_bytes != 0) ++slot;
  const auto end = static_cast<std::uint32_t>(reinterpret_cast<std::byte*>(&from.pieces[slot] + 1) -
                                              reinterpret_cast<std::byte*>(&from));
  from.common.used_bytes = std::max(from.common.used_bytes.get(), end);
  if (--from.free == 0) unlink(room, id);
  return ref_of(id, slot);
}

void KvPieces::give_back(Room& room, PieceRef piece) {
  const std::uint32_t id = raw(piece) / kSlots - 1;
  KvPieceSegment& to = mutable_segment(id);
  mutable_at(piece).key_bytes = 0;
  if (to.free++ == 0) push(room, id);
  if (to.free < to.pieces.size()) return;
  unlink(room, id);
  segments_.destroy(SegmentId{id});
}

void KvPieces::push(Room& room, std::uint32_t id) {
  mutable_segment(id).before = 0;
  mutable_segment(id).after = room.first;
  if (room.first != 0) mutable_segment(room.first - 1).before = id + 1;
  room.first = id + 1;
}

void KvPieces::unlink(Room& room, std::uint32_t id) {
  const KvPieceSegment& gone = segment(id);
  (gone.before == 0 ? room.first : mutable_segment(gone.before - 1).after) = gone.after;
  if (gone.after != 0) mutable_segment(gone.after - 1).before = gone.before;
}

bool KvPieceSegment::sound(const KvPlacement& placement) const {
  if (kind != KvSegmentKind::kPieces || zero != decltype(zero){}) return false;
  std::uint32_t free_pieces = 0;
  for (const KvPiece& piece : pieces) {
    if (piece.key_bytes == 0) {
      ++free_pieces;
      continue;
    }
    if (piece.key_bytes > kKeyBytesMax || piece.index >= kValueBytesMax / kPieceBytes ||
        class_of(placement.hash_of(piece.key_span())) != common.key_class ||
        piece.hash != piece.computed_hash()) {
      return false;
    }
  }
  return free_pieces == free && free < pieces.size();
}

void KvValue::copy_long(std::size_t first, std::span<std::byte> to) const {
  for_each_part(first, to.size(), [&to](Bytes part) {
    std::memcpy(to.data(), part.data(), part.size());
    to = to.subspan(part.size());
  });
}

bool KvValue::operator==(Bytes other) const {
  count_bytes(other.size());
  if (other.size() != size()) return false;
  if (other.empty()) return true;
  for (PieceRef ref = entry_->first_piece(); ref != kNoPiece; ref = pieces_.next(ref)) {
    if (std::memcmp(pieces_.at(ref).data.data(), other.data(), kPieceBytes) != 0) return false;
    other = other.subspan(kPieceBytes);
  }
  return other.empty() || std::memcmp(entry_->tail(), other.data(), other.size()) == 0;
}

bool sound_segment(const std::byte* segment, const KvPlacement& placement) {
  const auto* entries = reinterpret_cast<const KvSegment*>(segment);
  if (entries->kind == KvSegmentKind::kEntries) return entries->sound(placement);
  if (entries->kind == KvSegmentKind::kClock) {
    return reinterpret_cast<const KvClock*>(segment)->sound();
  }
  if (entries->kind == KvSegmentKind::kWatches) {
    return reinterpret_cast<const KvWatchTable*>(segment)->sound();
  }
  if (entries->kind == KvSegmentKind::kPages) {
    return reinterpret_cast<const PageSegment*>(segment)->sound();
  }
  return reinterpret_cast<const KvPieceSegment*>(segment)->sound(placement);
}

}  // namespace annulus::statemachine::kv
