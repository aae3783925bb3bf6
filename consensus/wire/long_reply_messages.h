// The messages by which a client fetches a reply that fits no reply stream.
// The replica answers the command with a ReplyOffer and keeps the reply (offered_replies.h).
// The client pulls it at its own pace (reply_fetch.h), so it fills no queue and delays nobody.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// Marks a ReplyOffer inside a client. On the wire, an offer is the only entry of its stream, and
/// has the status kReplyDropped, so that a client of level 1 knows that the command was executed.
constexpr std::uint8_t kOfferStatus = 200;
/// The longest reply that can be offered; see statemachine::kLongReplyBytesMax.
constexpr std::uint32_t kOfferBytesMax = (64U << 20U) + 4'096;

struct ReplyOffer {
  /// A hash of the reply. It is 0 if the replica had no memory for it, and the client asks again.
  u64le ticket;
  u32le bytes;
  u32le chunk_bytes;    // of all chunks but the last
  std::uint8_t status;  // of the command
  std::array<std::uint8_t, 7> reserved;
};
static_assert(sizeof(ReplyOffer) == 24);

/// Without any chunks it only asks the replica to keep the reply.
struct ReplyPull {
  u64le epoch;  // of the client
  u64le ticket;
  u64le chunks;  // Bit i asks for chunk `first + i`.
  u32le first;
  std::uint8_t releases;  // 1: the client has no more use for one offer of this reply
  std::array<std::uint8_t, 3> reserved;
};

/// The payload is the chunk. Without a payload it says that the replica no longer has the reply.
struct ReplyChunk {
  u64le epoch;
  u64le ticket;
  u32le index;
  u32le bytes;
};
static_assert(sizeof(ReplyChunk) <= kFragmentMessageBytesMax);

/// The replica has dealt with a Query, and has sent what it had to say. A read may take long, and
/// every query executes it again, so a client waits for this before it repeats the query.
/// A replica that takes no commands yet sends it at once.
struct QueryDone {
  WireValueId value;
};

}  // namespace annulus::consensus
