// A copy on its way from one replica to another, in pieces that the taker asks for by number. Pure
// but for the copy; on the core of the network stage.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/effects.h"
#include "consensus/latency.h"
#include "consensus/port.h"

namespace annulus::consensus {

/// What is sent is bounded for each turn and each millisecond, over all who ask: the order comes
/// first. What is asked for beyond a bound is forgotten, and asked for again. A piece that is still
/// on its way is not sent a second time: on a slow link the repeats would crowd out new pieces.
class ChunkSender {
 public:
  static constexpr std::uint32_t kBuffers = 256;

  ChunkSender(std::uint32_t chunk_bytes, std::uint64_t bytes_per_ms)
      : chunk_bytes_(chunk_bytes), bytes_per_ms_(bytes_per_ms), pool_(kBuffers, chunk_bytes) {
    sent_.reserve(kBuffers);
  }

  /// `copy`, of which a StatePull wants pieces, stays until forget(). False: too many wait.
  bool on_pull(const Received& in, std::span<const std::byte> copy);
  void forget(std::uint64_t image);
  /// Once a turn. Returns how many pieces went.
  std::uint32_t send(Nanos now, Effects& effects);
  Nanos deadline() const { return head_ == tail_ ? kNever : allowed_at_ + 20 * kMicrosecond; }

 private:
  struct Wanted {
    Endpoint to;
    std::uint64_t image = 0;  // 0: forgotten
    std::uint32_t index = 0;
    std::span<const std::byte> bytes;
    bool same_piece(const Wanted& other) const {
      return to == other.to && image == other.image && index == other.index;
    }
  };
  struct Sent {
    Wanted wanted;
    Slice piece;  // The transport has a reference, too, until the piece is delivered or lost.
  };

  void release_delivered();
  bool on_its_way(const Wanted& wanted) const;

  const std::uint32_t chunk_bytes_;
  const std::uint64_t bytes_per_ms_;
  dataplane::BufferPool pool_;  // pieces on their way
  std::vector<Sent> sent_;
  std::array<Wanted, 256> queue_;  // a ring by count
  std::uint64_t head_ = 0;
  std::uint64_t tail_ = 0;
  std::uint64_t allowance_ = 0;  // bytes that may be sent now
  Nanos allowed_at_ = 0;
};

/// At most kAskedMax pieces, and half a megabyte, are on their way to a replica. What does not come
/// is asked for again.
class ChunkPuller {
 public:
  /// A peer that sends nothing for so long is not waited for.
  static constexpr Nanos kPeerSilent = 500 * kMillisecond;

  /// `pullers`: so many share what may be on its way.
  explicit ChunkPuller(std::uint32_t pullers = 1) : pullers_(pullers) {}

  void begin(std::uint64_t image, std::span<std::byte> into, std::uint32_t chunk_bytes);
  enum class Taken : std::uint8_t { kYes, kUnasked, kBad };
  /// A StateChunk of that image.
  Taken on_chunk(const Received& in, Nanos now);
  /// Asks for what is due, and returns how many of these pieces it has asked for before. `heard`:
  /// all that has arrived was read.
  std::uint32_t pull(const Endpoint& peer, Nanos now, Effects& effects, bool heard);
  Nanos deadline() const { return deadline_; }

  std::uint32_t count() const { return count_; }
  /// Pieces below are here.
  std::uint32_t here() const { return base_; }
  bool done() const { return base_ == count_; }

 private:
  struct Piece {
    Nanos asked_at = 0;
    std::uint32_t pulls = 0;
    bool have = false;
  };
  Piece& piece(std::uint32_t index) { return pieces_[index % pieces_.size()]; }

  const std::uint32_t pullers_;
  std::uint64_t image_ = 0;
  std::span<std::byte> into_;
  std::uint32_t chunk_bytes_ = 0;
  std::uint32_t count_ = 0;
  std::uint32_t base_ = 0;
  std::uint32_t end_ = 0;  // pieces below were asked for
  std::array<Piece, kAskedMax> pieces_;
  Nanos answered_at_ = 0;  // when a piece last arrived
  Nanos deadline_ = kNever;
};

}  // namespace annulus::consensus
