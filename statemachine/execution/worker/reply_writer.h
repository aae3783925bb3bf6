// Collects one worker's replies into streams. It gives these to a client of its own process, or
// cuts them into frames for the learner to send. The worker's core owns it.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "consensus/learner/delivery.h"
#include "dataplane/spsc_ring.h"
#include "statemachine/batch.h"
#include "statemachine/batch/block_arena.h"
#include "statemachine/execution/descriptor.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::statemachine {

struct ReplyWriterOptions {
  std::uint16_t replica = 0;              // its index among the learners
  std::uint32_t frame_bytes_max = 1'252;  // of the transport
  std::uint32_t block_bytes = 2U << 20U;  // A block holds at least one stream.
  std::uint32_t blocks = 32;              // those in flight, and the one being written
  /// For the long replies of one worker that clients have yet to fetch. It holds at least one.
  std::uint64_t offered_bytes_max = 4 * std::uint64_t{kLongReplyBytesMax};
};

/// A reply for which there is no memory is dropped and counted. Its client asks for it again.
class ReplyWriter {
 public:
  ReplyWriter(const ReplyWriterOptions& options, consensus::ReplyRings& rings, std::uint32_t worker,
              WorkerCounters& counters);

  /// Ends the open stream. The replies that are added from now on go to `recipient`, and
  /// belong to the descriptor at `position`.
  void begin(const Recipient& recipient, std::uint64_t position);
  /// `partitions` is not 0 for a cached answer that was given for other partitions. A reply above
  /// kReplyBytesMax is copied and offered.
  void add(std::uint32_t command, CommandStatus status, std::span<const std::byte> reply,
           std::uint8_t partitions = 0);
  /// Answers with an offer to fetch `reply` (consensus/wire/long_reply_messages.h). If `reply` is
  /// empty, or unfetched replies already use too much memory, the client must repeat its request.
  void offer(std::uint32_t command, CommandStatus status, const dataplane::Slice& reply,
             std::uint8_t partitions = 0);
  /// Copies replies that are already laid out as a stream.
  void add_entries(std::span<const std::byte> entries);
  /// Sends such replies from where they are, as streams of their own.
  void add_in_place(const dataplane::Slice& entries);
  /// Ends the open stream, so that flush() sends it.
  void end_stream();

  /// Hands the frames of all ended streams to the network stage. Returns false if its ring is full.
  /// Between two calls that return true, the replies of at most one batch may be added.
  bool flush() { return pending_count_ == 0 || push_pending(); }
  /// Sends a QueryDone behind the streams that have ended. Returns false if there is no room yet.
  bool confirm_query(const Recipient& recipient);

 private:
  struct Pending {
    consensus::ReplyFrame frame;  // Its payload is the whole stream.
    std::uint64_t position = 0;
    std::uint32_t next_fragment = 0;
    dataplane::Slice offered;  // by the stream; it goes to the network stage first
    std::uint64_t ticket = 0;
  };

  bool make_room(std::uint32_t bytes);
  bool may_offer(std::size_t bytes) const;
  void queue(dataplane::Slice stream);
  bool push_pending();
  bool push_to_local_client(Pending& pending);
  bool push_fragments(Pending& pending);

  const std::uint16_t replica_;
  const std::uint32_t fragment_bytes_;
  consensus::ReplyRings& rings_;
  const std::uint32_t worker_;
  dataplane::SpscRing<consensus::ReplyFrame>& out_;
  WorkerCounters& counters_;
  BlockArena arena_;
  const std::uint64_t offered_bytes_max_;
  /// Whoever drops the last reference to an offered reply lowers it. It publishes nothing.
  const std::shared_ptr<std::atomic<std::uint64_t>> offered_bytes_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
  std::vector<Pending> pending_;
  std::uint32_t pending_first_ = 0;
  std::uint32_t pending_count_ = 0;
  Recipient recipient_;
  std::uint64_t position_ = 0;
  std::uint32_t written_ = 0;  // bytes of the open stream
  std::uint16_t stream_number_ = 0;
};

}  // namespace annulus::statemachine
