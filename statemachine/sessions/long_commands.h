// Bodies of commands that fit no value, gathered piece by piece until the command itself is
// ordered. They are replicated state, and the session directory owns them.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch.h"
#include "statemachine/segment.h"

namespace annulus::statemachine {

/// Follows the SegmentHeader of a segment of pieces. A segment holds whole pieces of one body, in
/// order and without gaps; a body has as many segments as it needs.
struct LongSegmentHeader {
  static constexpr std::uint32_t kPiecesMax = 2'048;
  u64le session;
  u64le sequence;
  u32le total;
  u32le piece_bytes;
  u32le first;    // number of its first piece in the body
  u32le missing;  // of its pieces
  std::array<std::uint8_t, kPiecesMax / 8> have;
  std::uint8_t pad[32];
};
static_assert(sizeof(LongSegmentHeader) == 320);
constexpr std::uint32_t kPiecesAt = sizeof(SegmentHeader) + sizeof(LongSegmentHeader);

class LongCommands {
 public:
  /// All bodies share `segments_max` segments of `store`.
  LongCommands(SegmentStore& store, std::uint32_t key_class, std::uint32_t segments_max);

  bool empty() const { return places_.empty(); }
  /// So many of the store's segments hold bodies.
  std::uint32_t segments() const { return static_cast<std::uint32_t>(places_.size()); }

  /// Lowers, or raises again, how many segments add() may have in use.
  void limit_segments(std::uint32_t segments) { segments_allowed_ = segments; }

  /// Keeps one piece. The first of a body takes the room for all of it, so that whoever has begun
  /// can finish. kOk, also when it was kept before; kNoSpace; kMalformed.
  CommandStatus add(std::uint64_t session, std::uint64_t sequence, const PieceHead& head,
                    std::span<const std::byte> piece);
  /// Adds all pieces of `other`, as far as there is room for them.
  void absorb(const LongCommands& other);
  /// Writes the whole body to `body`, if every piece of one of that length is there.
  bool gather(std::uint64_t session, std::uint64_t sequence, std::span<std::byte> body) const;
  void drop(std::uint64_t session, std::uint64_t sequence) {
    drop_range(session, sequence, sequence + 1);
  }
  /// Drops what is kept for commands of the session below `floor`.
  void drop_below(std::uint64_t session, std::uint64_t floor) { drop_range(session, 0, floor); }

  /// Content hash of all pieces kept: as maintained, and of one segment from its bytes.
  const ContentHash& hash() const { return hash_; }
  ContentHash hash_of(const std::byte* segment) const;

  /// Forgets everything; the store was or will be cleared.
  void reset();
  /// Takes over an installed segment; false if it is none of a body. When all are, complete() says
  /// whether every body has all of its segments.
  bool adopt(SegmentId segment);
  bool complete() const;
  /// Calls `visit(session, sequence)` for every body.
  template <typename Visit>
  void for_each(Visit&& visit) const {
    for (const Place& place : places_) {
      if (place.first == 0) visit(place.session, place.sequence);
    }
  }

 private:
  struct Place {
    std::uint64_t session;
    std::uint64_t sequence;
    std::uint32_t first;  // piece
    SegmentId segment;
    ContentHash hash;

    bool of(std::uint64_t wanted_session, std::uint64_t wanted_sequence) const {
      return session == wanted_session && sequence == wanted_sequence;
    }
  };

  /// How many pieces of that size a segment holds.
  std::uint32_t pieces_per_segment(std::uint32_t piece_bytes) const;
  /// The first place at or after (session, sequence, first).
  std::size_t find(std::uint64_t session, std::uint64_t sequence, std::uint32_t first) const;
  bool begin(std::uint64_t session, std::uint64_t sequence, const PieceHead& head);
  void drop_range(std::uint64_t session, std::uint64_t first, std::uint64_t end);

  SegmentStore& store_;
  const std::uint32_t key_class_;
  const std::uint32_t segments_max_;
  std::uint32_t segments_allowed_ = segments_max_;
  std::vector<Place> places_;  // sorted by session, sequence, index
  ContentHash hash_;
};

}  // namespace annulus::statemachine
