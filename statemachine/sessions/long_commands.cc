#include "statemachine/sessions/long_commands.h"

#include <algorithm>
#include <cstring>
#include <tuple>
#include <utility>

#include "consensus/wire/pieces.h"
#include "dataplane/hash.h"

namespace annulus::statemachine {
namespace {

using consensus::Pieces;

LongSegmentHeader& head_of(std::byte* segment) {
  return *reinterpret_cast<LongSegmentHeader*>(segment + sizeof(SegmentHeader));
}
const LongSegmentHeader& head_of(const std::byte* segment) {
  return *reinterpret_cast<const LongSegmentHeader*>(segment + sizeof(SegmentHeader));
}

bool has(const LongSegmentHeader& head, std::uint32_t piece) {
  return (head.have[piece / 8] >> (piece % 8) & 1) != 0;
}

/// How the whole body is cut. `Head` is a PieceHead or a LongSegmentHeader.
template <typename Head>
Pieces cut_of(const Head& head) {
  return {head.total, head.piece_bytes};
}

/// The part of the body that lies in a segment of up to `held` pieces.
Pieces share(const LongSegmentHeader& head, std::uint32_t held) {
  const std::uint32_t rest = head.total - cut_of(head).offset(head.first);
  return {std::min(held * head.piece_bytes, rest), head.piece_bytes};
}

std::uint64_t hash_piece(const LongSegmentHeader& head, std::uint32_t piece,
                         std::span<const std::byte> bytes) {
  const std::uint64_t names[] = {head.session, head.sequence, head.total, head.first + piece};
  return dataplane::hash_bytes(bytes, dataplane::hash_bytes(std::as_bytes(std::span{names})));
}

bool possible(std::uint32_t total, std::uint32_t piece_bytes) {
  return total != 0 && total <= kBodyBytesMax && piece_bytes % 8 == 0 &&
         piece_bytes >= kPieceBytesLeast && piece_bytes <= kBodyBytesMaxAtLevel1;
}

}  // namespace

LongCommands::LongCommands(SegmentStore& store, std::uint32_t key_class, std::uint32_t segments_max)
    : store_(store), key_class_(key_class), segments_max_(segments_max) {
  places_.reserve(segments_max);
}

std::uint32_t LongCommands::pieces_per_segment(std::uint32_t piece_bytes) const {
  return std::min((store_.segment_bytes() - kPiecesAt) / piece_bytes,
                  LongSegmentHeader::kPiecesMax);
}

std::size_t LongCommands::find(std::uint64_t session, std::uint64_t sequence,
                               std::uint32_t first) const {
  const auto at =
      std::lower_bound(places_.begin(), places_.end(), std::tuple{session, sequence, first},
                       [](const Place& place, const auto& wanted) {
                         return std::tuple{place.session, place.sequence, place.first} < wanted;
                       });
  return static_cast<std::size_t>(at - places_.begin());
}

/// Takes the segments for a whole body; false, with nothing taken, if there are not as many.
bool LongCommands::begin(std::uint64_t session, std::uint64_t sequence, const PieceHead& head) {
  const std::uint32_t pieces = cut_of(head).count();
  const std::uint32_t held = pieces_per_segment(head.piece_bytes);
  if (places_.size() + Pieces{pieces, held}.count() > std::min(segments_max_, segments_allowed_)) {
    return false;
  }
  std::size_t at = find(session, sequence, 0);
  for (std::uint32_t first = 0; first < pieces; first += held) {
    const auto segment = store_.create(key_class_);
    if (!segment) {
      drop(session, sequence);
      return false;
    }
    LongSegmentHeader& own = head_of(store_.at(*segment));
    own.session = session;
    own.sequence = sequence;
    own.total = head.total;
    own.piece_bytes = head.piece_bytes;
    own.first = first;
    own.missing = std::min(held, pieces - first);
    store_.header(*segment).used_bytes = kPiecesAt + padded(share(own, held).bytes);
    places_.insert(places_.begin() + static_cast<std::ptrdiff_t>(at++),
                   {session, sequence, first, *segment, {}});
  }
  return true;
}

CommandStatus LongCommands::add(std::uint64_t session, std::uint64_t sequence,
                                const PieceHead& head, std::span<const std::byte> piece) {
  if (!possible(head.total, head.piece_bytes)) return CommandStatus::kMalformed;
  const std::uint32_t held = pieces_per_segment(head.piece_bytes);
  if (held == 0 || head.index >= cut_of(head).count() ||
      piece.size() != cut_of(head).size(head.index)) {
    return CommandStatus::kMalformed;
  }
  if (Pieces{cut_of(head).count(), held}.count() > segments_max_) {
    return CommandStatus::kTooLarge;
  }
  const std::size_t body = find(session, sequence, 0);
  const bool begun = body < places_.size() && places_[body].of(session, sequence);
  if (!begun && !begin(session, sequence, head)) return CommandStatus::kNoSpace;
  const LongSegmentHeader& cut = head_of(store_.at(places_[body].segment));
  if (cut.total != head.total || cut.piece_bytes != head.piece_bytes) {
    return CommandStatus::kMalformed;
  }
  Place& place = places_[body + head.index / held];
  std::byte* const segment = store_.at(place.segment);
  LongSegmentHeader& own = head_of(segment);
  const std::uint32_t number = head.index % held;
  if (has(own, number)) return CommandStatus::kOk;
  store_.before_change(place.segment);
  std::memcpy(segment + kPiecesAt + std::size_t{number} * head.piece_bytes, piece.data(),
              piece.size());
  own.have[number / 8] = static_cast<std::uint8_t>(own.have[number / 8] | 1u << (number % 8));
  own.missing = own.missing - 1;
  ContentHash hash;
  hash.add(hash_piece(own, number, piece));
  place.hash += hash;
  hash_ += hash;
  return CommandStatus::kOk;
}

void LongCommands::absorb(const LongCommands& other) {
  const std::uint32_t before = std::exchange(segments_allowed_, segments_max_);
  for (const Place& place : other.places_) {
    const std::byte* const segment = other.store_.at(place.segment);
    const LongSegmentHeader& head = head_of(segment);
    const Pieces pieces = share(head, pieces_per_segment(head.piece_bytes));
    for (std::uint32_t piece = 0; piece < pieces.count(); ++piece) {
      if (!has(head, piece)) continue;
      add(place.session, place.sequence,
          {.total = head.total, .piece_bytes = head.piece_bytes, .index = place.first + piece},
          pieces.piece(segment + kPiecesAt, piece));
    }
  }
  segments_allowed_ = before;
}

bool LongCommands::gather(std::uint64_t session, std::uint64_t sequence,
                          std::span<std::byte> body) const {
  std::size_t done = 0;
  for (std::size_t at = find(session, sequence, 0);
       at < places_.size() && places_[at].of(session, sequence); ++at) {
    const std::byte* const segment = store_.at(places_[at].segment);
    const LongSegmentHeader& own = head_of(segment);
    if (own.total != body.size() || own.missing != 0) return false;
    const std::uint32_t bytes = share(own, pieces_per_segment(own.piece_bytes)).bytes;
    std::memcpy(body.data() + done, segment + kPiecesAt, bytes);
    done += bytes;
  }
  return done == body.size();
}

void LongCommands::drop_range(std::uint64_t session, std::uint64_t first, std::uint64_t end) {
  const auto from = places_.begin() + static_cast<std::ptrdiff_t>(find(session, first, 0));
  auto to = from;
  for (; to != places_.end() && to->session == session && to->sequence < end; ++to) {
    hash_.sum -= to->hash.sum;
    store_.destroy(to->segment);
  }
  places_.erase(from, to);
}

ContentHash LongCommands::hash_of(const std::byte* segment) const {
  const LongSegmentHeader& own = head_of(segment);
  const Pieces pieces = share(own, pieces_per_segment(own.piece_bytes));
  ContentHash hash;
  for (std::uint32_t i = 0; i < pieces.count(); ++i) {
    if (has(own, i)) hash.add(hash_piece(own, i, pieces.piece(segment + kPiecesAt, i)));
  }
  return hash;
}

void LongCommands::reset() {
  places_.clear();
  hash_ = {};
}

bool LongCommands::adopt(SegmentId id) {
  const std::byte* const segment = store_.at(id);
  const std::uint32_t used = store_.header(id).used_bytes;
  const LongSegmentHeader& own = head_of(segment);
  if (used <= kPiecesAt || !possible(own.total, own.piece_bytes)) return false;
  const std::uint32_t held = pieces_per_segment(own.piece_bytes);
  if (held == 0 || own.first % held != 0 || own.first >= cut_of(own).count() ||
      used != kPiecesAt + padded(share(own, held).bytes)) {
    return false;
  }
  const std::uint32_t pieces = share(own, held).count();
  std::uint32_t missing = pieces;
  for (std::uint32_t i = 0; i < LongSegmentHeader::kPiecesMax; ++i) {
    if (!has(own, i)) continue;
    if (i >= pieces) return false;
    --missing;
  }
  const std::size_t at = find(own.session, own.sequence, own.first);
  const bool twice = at < places_.size() && places_[at].of(own.session, own.sequence) &&
                     places_[at].first == own.first;
  if (missing != own.missing || twice || places_.size() == segments_max_) return false;
  const ContentHash hash = hash_of(segment);
  places_.insert(places_.begin() + static_cast<std::ptrdiff_t>(at),
                 {own.session, own.sequence, own.first, id, hash});
  hash_ += hash;
  return true;
}

bool LongCommands::complete() const {
  for (std::size_t at = 0; at < places_.size();) {
    const Place body = places_[at];
    const LongSegmentHeader& head = head_of(store_.at(body.segment));
    const std::uint32_t pieces = cut_of(head).count();
    const std::uint32_t held = pieces_per_segment(head.piece_bytes);
    for (std::uint32_t first = 0; first < pieces; first += held, ++at) {
      if (at == places_.size() || !places_[at].of(body.session, body.sequence) ||
          places_[at].first != first) {
        return false;
      }
      const LongSegmentHeader& own = head_of(store_.at(places_[at].segment));
      if (own.total != head.total || own.piece_bytes != head.piece_bytes) return false;
    }
  }
  return true;
}

}  // namespace annulus::statemachine
