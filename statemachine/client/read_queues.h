// The reads of a client's streams, from their submission until they complete. A stream's
// reads complete in order. Every answer names its position in the log, and one that is older than
// the answer before it is discarded. So the order holds whichever replicas answer.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/client/batch_builder.h"
#include "statemachine/client/client_session.h"

namespace annulus::statemachine {

class ReadQueues {
 public:
  static constexpr std::uint32_t kNoRead = ~std::uint32_t{0};

  /// This is half of what a link can queue.
  static constexpr std::uint32_t kCarriedReplyBytesMax = 32U << 20U;

  enum class State : std::uint8_t {
    kFree,
    kUnsent,
    kAsked,       // It is in a batch of reads, and may see any later state.
    kPositioned,  // It is executed next to a write of its stream, or not at all.
  };

  struct Answer {
    CommandStatus status{};
    std::span<const std::byte> reply;
    std::uint64_t position = 0;  // as in PendingBatch
    consensus::Instance stale_as_of{};
  };

  struct Read {
    PendingCommand command;
    std::uint32_t next = kNoRead;  // in its stream, or among the free ones
    std::uint32_t bytes = 0;
    std::uint32_t writes_before = 0;  // Stream::writes_submitted at its submission
    State state = State::kFree;
    bool has_answer = false;  // The answer waits for earlier reads.
    std::uint8_t service = 0;
    std::uint8_t flags = 0;
    Nanos timeout = 0;
    std::uint64_t time = 0;       // see reader_time()
    std::uint64_t fence = 0;      // as Stream::fence
    std::uint64_t last_copy = 0;  // the latest positioned batch that has it
    std::vector<std::byte> body_memory;
    Answer answer;
    std::vector<std::byte> reply_memory;

    std::span<const std::byte> body() const { return {body_memory.data(), bytes}; }
  };

  struct Stream {
    std::uint32_t first = kNoRead;
    std::uint32_t last = kNoRead;
    std::uint32_t unsent = kNoRead;  // All reads from this one on are unsent.
    std::uint32_t asked = 0;         // reads in that state
    std::uint32_t writes = 0;        // without an outcome
    std::uint32_t writes_submitted = 0;
    std::uint64_t fence = 0;  // Its reads wait until ClientContext::writes_fenced has reached this.
    // These three describe its last write.
    std::uint32_t session = 0;
    std::uint32_t write_index = 0;
    std::uint64_t write_batch = 0;
    std::uint64_t position = 0;  // The answer to its first read must not be older.
    Nanos send_at = 0;
    bool is_due = false;
    /// Groups have answered its reads as of different instances. Under load they would do so again,
    /// so its pipelined reads are ordered until this time.
    Nanos orders_reads_until = 0;
    std::uint32_t positioned = 0;  // reads in that state
    /// A link drops a long backlog of replies, and carried reads could not be asked again. So only
    /// this many are in flight. It follows the size of the stream's replies.
    std::uint32_t carried_max = kCarriedReplyBytesMax >> 20U;
  };

  ReadQueues(ClientContext& context, std::span<ClientSession> sessions)
      : context_(context),
        sessions_(sessions),
        streams_(context.options.reorders_reads ? context.options.ordered_streams
                                                : context.stream_count()) {}

  /// Whether the stream's reads are queued here.
  bool is_ordered(std::uint32_t stream) const {
    return stream < context_.options.ordered_streams || !context_.options.reorders_reads;
  }
  /// Whether the stream is ordered, but is none of ClientOptions::ordered_streams. Its reads then
  /// count in their session's window and get no positions, and the client holds its writes.
  bool is_in_session(std::uint32_t stream) const {
    return stream >= context_.options.ordered_streams && !context_.options.reorders_reads;
  }
  /// Whether a write of the stream has timed out, and may still take effect.
  bool awaits_fence(std::uint32_t stream) const {
    return streams_[stream].fence > context_.writes_fenced;
  }
  /// Whether the read could overtake a write that has timed out.
  bool awaits_fence(const Read& read) const;
  Stream& stream(std::uint32_t index) { return streams_[index]; }
  Read& at(std::uint32_t slot) { return reads_[slot]; }
  /// Whether the read still waits for the answer to this attempt.
  bool awaits(ReadTicket ticket) const {
    const Read& read = reads_[ticket.slot];
    return read.command.read.attempt == ticket.attempt && !read.has_answer;
  }

  /// Another attempt must not see what has happened after a later write of the stream.
  bool may_repeat(const Read& read) const;

  bool is_full() const { return memory_bytes_ > kMemoryBytesMax; }
  /// Appends an unsent read, and returns where the caller writes its body.
  std::span<std::byte> add(const PendingCommand& command, std::uint8_t service, std::uint8_t flags,
                           std::uint32_t bytes);
  /// The stream's first unsent read has been sent in this way.
  void on_sent(Stream& stream, State state) {
    Read& read = reads_[stream.unsent];
    DCHECK(read.state == State::kUnsent);
    DCHECK(state == (stream.writes == 0 ? State::kAsked : State::kPositioned));
    read.state = state;
    stream.unsent = read.next;
    ++(state == State::kAsked ? stream.asked : stream.positioned);
  }
  /// The instances of a cluster that was founded anew start again.
  void forget_positions() {
    for (Stream& each : streams_) each.position = 0;
  }
  template <typename Visit>
  void for_each_command(const Visit& visit) {
    for (Read& read : reads_) {
      if (read.state != State::kFree) visit(read.command);
    }
  }
  /// Finds the group of each read again, after the tag rules have changed.
  void place_again();
  void on_write_ended(std::uint32_t stream, bool needs_fence);
  /// The streams that may have reads to send. Whoever removes one clears its `is_due`.
  std::vector<std::uint32_t>& due() { return due_; }

  /// Takes the outcome of an attempt, and appends the reads that complete with it. Their replies
  /// stay valid as long as that of `answer`, but not beyond release_replies().
  void on_answer(ReadTicket ticket, const Answer& answer, Nanos now,
                 std::vector<Completion>& completions);
  void release_replies() { released_.clear(); }

  /// Ends the overdue reads that are in no batch of reads. Each gets `extension` once before that.
  void expire(Nanos extension, Nanos now, std::vector<Completion>& completions);
  /// The stream has made progress with a long reply, so its queued reads may take until `deadline`.
  void extend_deadlines(std::uint32_t stream, Nanos deadline);
  Nanos next_deadline() const { return memory_bytes_ == 0 ? kNever : next_deadline_; }

 private:
  static constexpr std::uint64_t kMemoryBytesMax = 64U << 20U;

  void check_invariants() const;
  std::uint64_t check_stream(const Stream& stream) const;
  void mark_due(std::uint32_t stream);
  void settle_first(Stream& stream, Answer answer, Nanos now, std::vector<Completion>& completions);
  void rewind(Stream& stream, bool renews_deadlines, Nanos now);
  void end_attempt(Stream& stream, Read& read, State next);

  ClientContext& context_;
  const std::span<ClientSession> sessions_;
  std::vector<Stream> streams_;
  std::vector<Read> reads_;
  std::uint32_t free_ = kNoRead;
  std::uint64_t memory_bytes_ = 0;  // of the queued reads and their held answers
  std::vector<std::uint32_t> due_;
  std::vector<std::vector<std::byte>> released_;  // long replies that completions may refer to
  Nanos next_deadline_ = kNever;
};

}  // namespace annulus::statemachine
