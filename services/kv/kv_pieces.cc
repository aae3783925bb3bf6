#include "services/kv/kv_pieces.h"

#include <algorithm>

#include "services/kv/collections/page_heap.h"
#include "services/kv/kv_clock.h"
#include "services/kv/table/kv_watch_table.h"

namespace annulus::statemachine::kv {

void KvPieces::resize(Room& room, std::uint32_t key_class, Bytes key, PieceRef& first,
                      std::uint32_t count) {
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
    KvPiece& piece = mutable_at(fresh);
    link_of(fresh).next = kNoPiece;
    piece.key_bytes = static_cast<std::uint16_t>(key.size());
    piece.index = static_cast<std::uint16_t>(index);
    std::memcpy(piece.key.data(), key.data(), key.size());
    hang(fresh);
    last = fresh;
  }
}

void KvPieces::write(PieceRef first, std::uint32_t index, Bytes bytes) {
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
  for (; offset >= kPieceBytes; offset -= kPieceBytes) first = next(first);
  for (; !bytes.empty(); first = next(first), offset = 0) {
    KvPiece& piece = mutable_at(first);
    const std::size_t count = std::min(kPieceBytes - offset, bytes.size());
    std::memcpy(&piece.data[offset], bytes.data(), count);
    link_of(first).hash = piece.hash = piece.computed_hash();
    bytes = bytes.subspan(count);
  }
}

namespace {
std::uint64_t add_hash(std::uint64_t sum, std::uint64_t hash) {
  return dataplane::hash_bytes(std::as_bytes(std::span{&hash, 1}), sum);
}
}  // namespace

std::uint64_t KvPieces::hash(PieceRef first) const {
  std::uint64_t sum = 0;
  for (; first != kNoPiece; first = next(first)) sum = add_hash(sum, link_of(first).hash);
  return sum;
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
  count_work(first / kPieceBytes * 32);  // for the way to the first piece
  PieceRef ref = pieces_.skip(entry_->first_piece(), first / kPieceBytes);
  for (first %= kPieceBytes; ref != kNoPiece; ref = pieces_.next(ref)) {
    const KvPiece& piece = pieces_.at(ref);
    const std::size_t bytes = std::min(kPieceBytes - first, to.size());
    std::memcpy(to.data(), piece.data.data() + first, bytes);
    to = to.subspan(bytes);
    if (to.empty()) return;
    first = 0;
  }
  std::memcpy(to.data(), entry_->tail() + first, to.size());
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
