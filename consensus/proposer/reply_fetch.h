// Pulls one offered reply from its replica, a window of chunks at a time (long_reply_messages.h).
// Pure: messages and time in, effects out. Each call sends at most one frame.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/effects.h"
#include "consensus/wire/long_reply_messages.h"
#include "consensus/wire/pieces.h"

namespace annulus::consensus {

class ReplyFetch {
 public:
  enum class State : std::uint8_t {
    kWaiting,  // It only has the replica keep the reply.
    kPulling,
    kComplete,
    kFailed,  // The replica does not have the reply, or does not get it across.
    kSilent,  // The replica has sent no chunk of any reply for long, and may be dead.
  };

  /// `offer` may hold any bytes. `epoch` is the client's.
  ReplyFetch(const ReplyOffer& offer, const Endpoint& replica, std::uint64_t epoch, Nanos now);

  State state() const { return state_; }
  const ReplyOffer& offer() const { return offer_; }
  const Endpoint& replica() const { return replica_; }

  void start();
  /// A chunk of another reply only shows that its replica is alive.
  void on_chunk(const Endpoint& from, const ReplyChunk& chunk, std::span<const std::byte> payload,
                Nanos now);
  /// Another fetch has found that replica silent.
  void on_silence(const Endpoint& replica);
  /// `link` leads to the replica. Returns when to be called again.
  Nanos poll(Nanos now, const dataplane::LinkState& link, Effects& effects);
  /// Tells the replica that it need not keep the reply.
  void release(Effects& effects) const;
  /// The state is kComplete.
  std::vector<std::byte> take() { return std::move(reply_); }

 private:
  bool has_ended() const { return state_ != State::kWaiting && state_ != State::kPulling; }
  Pieces layout() const { return {offer_.bytes, offer_.chunk_bytes}; }
  Nanos patience() const;
  void pull(std::uint64_t chunks, bool releases, Effects& effects) const;

  ReplyOffer offer_;
  Endpoint replica_;
  std::uint64_t epoch_;
  State state_ = State::kWaiting;
  PieceJoiner<> chunks_;
  std::uint32_t window_ = 0;       // in chunks
  std::uint32_t asked_below_ = 0;  // `reply_` has room for these.
  std::uint32_t timeouts_ = 0;     // since a chunk last arrived
  Nanos due_ = 0;
  Nanos heard_at_ = 0;  // when a chunk of any reply last came from the replica
  std::vector<std::byte> reply_;
};

}  // namespace annulus::consensus
