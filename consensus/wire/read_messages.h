// The messages between clients and replicas: replies, queries for lost replies, and reads.
// A Read needs no place in the order. Its replica asks the acceptors for an index (IndexAsk), and
// executes it once it is past that index (read_index.h). A StaleRead is executed as soon as the
// replica has what its client has seen, and its StaleReply names the instance.
#pragma once

#include <cstdint>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// The longest reply stream. It holds one entry of statemachine::kReplyBytesMax, or many shorter.
constexpr std::uint32_t kReplyStreamBytesMax = (1u << 20) + 4'096 + 8;

/// Holds the last instance that was executed for a reply stream, or 0 from a release that does not
/// tell it. In a stream of several frames, the instance is XORed with the XXH3 of the whole stream,
/// so that the frames of different streams have different stamps.
class ReplyStamp {
 public:
  ReplyStamp() = default;
  explicit ReplyStamp(Instance executed) : bits_(raw(executed)) {}

  /// Turns the stamp of a single frame into that of several frames, or back.
  ReplyStamp toggled(std::uint64_t stream_hash) const {
    return ReplyStamp(Instance{bits_ ^ stream_hash});
  }
  /// The stamp must be that of a single frame.
  Instance instance() const { return Instance{bits_.get()}; }
  /// Is the same in all frames of one stream.
  std::uint64_t stream_key() const { return bits_; }

 private:
  u64le bits_;
};

/// One fragment of a reply stream of a value; see statemachine/batch.h for the stream. A replica
/// that answers with more than one stream numbers them; each can be read by itself.
struct Reply {
  WireValueId value;
  ReplyStamp stamp;
  u16le replica;  // learner(), is_behind() and partitions()
  u16le stream;
  u32le bytes;  // of the whole stream
  WireFragment fragment;

  /// The last instance that was executed for the stream. It is 0 if the stream has several frames,
  /// because then only the whole stream tells it.
  Instance instance_if_whole() const { return fragment.count == 1 ? stamp.instance() : Instance{}; }
  /// Index of who replies.
  std::uint16_t learner() const { return replica & 0x7f; }
  /// The sender is loading its state or is far behind, so another replica is asked next.
  bool is_behind() const { return (replica & kBehind) != 0; }
  void mark_behind() { replica = static_cast<std::uint16_t>(replica | kBehind); }
  static constexpr std::uint16_t kBehind = 0x80;
  /// For which it answers, by pack_run(); 0: the state is not divided.
  std::uint8_t partitions() const { return static_cast<std::uint8_t>(replica >> 8); }
};

struct Query {
  WireValue value;
  WireFragment fragment;
};

/// Reads as of `from` or later: what their client has seen. kLatest: as of now, like kRead.
struct StaleRead {
  WireValue value;
  WireFragment fragment;
  u64le from;
};
constexpr Instance kLatest{~std::uint64_t{0}};
struct StaleReply {
  Reply reply;
  u64le instance;  // the last one executed for it
};

/// One serves all reads that the replica has when it asks.
struct IndexAsk {
  u64le epoch;  // of the replica's start
  u64le question;
};

static_assert(sizeof(Query) <= kFragmentMessageBytesMax &&
              sizeof(Reply) <= kFragmentMessageBytesMax &&
              sizeof(StaleRead) <= kFragmentMessageBytesMax &&
              sizeof(StaleReply) <= kFragmentMessageBytesMax);

}  // namespace annulus::consensus
