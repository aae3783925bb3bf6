// Decides how each queued read travels. In ClientOptions::ordered_streams, a read next to a write
// gets a position in that write's batch. Any other read goes to a replica once its stream's writes
// have ended and are fenced, and no write of the stream is sent until the read has completed.
#pragma once

#include <cstdint>
#include <vector>

#include "statemachine/client/batch_sender.h"
#include "statemachine/client/completion_queue.h"
#include "statemachine/client/read_queues.h"

namespace annulus::statemachine {

class ReadDispatcher {
 public:
  ReadDispatcher(ClientContext& context, ReadQueues& queues, BatchSender& sender,
                 CompletionQueue& completions)
      : context_(context), queues_(queues), sender_(sender), completions_(completions) {}

  /// A read has been added to the stream's queue.
  void on_read(std::uint32_t stream);

  /// Whether a write could overtake one of the stream's reads, or a write of another session that
  /// has timed out, and so has to wait.
  bool holds_back_write(std::uint32_t index, SessionHandle session, bool is_long) {
    const ReadQueues::Stream& stream = queues_.stream(index);
    if (queues_.is_in_session(index)) return stream.first != ReadQueues::kNoRead;
    if (queues_.awaits_fence(index) && stream.session != raw(session)) return true;
    return stream.first != ReadQueues::kNoRead && (is_long || !can_position_reads(stream, session));
  }
  /// Makes room in the sender's batch for a write of `bytes` and for the reads before it.
  bool make_room(std::uint32_t stream, std::uint32_t bytes, Nanos now);
  /// The write is long, or else the last command in the sender's batch.
  void on_write(const PendingCommand& write, bool is_long);

  /// Puts the reads that are due into batches, and returns when to be called again.
  Nanos poll(Nanos now);

 private:
  struct Size {
    std::uint32_t commands = 0;
    std::uint32_t bytes = 0;
  };

  Size unsent_size(const ReadQueues::Stream& stream);
  bool has_positions_for(const ReadQueues::Stream& stream, const Size& reads);
  bool fits_new_batch(const Size& reads) const;
  bool fits(const Size& reads, std::uint32_t write_bytes);
  bool can_position_reads(const ReadQueues::Stream& stream, SessionHandle session);
  void position_unsent(ReadQueues::Stream& stream, bool is_after);
  Nanos send_unsent(ReadQueues::Stream& stream, std::uint64_t time, Nanos now);
  BatchBuilder* admit(const ReadQueues::Read& read, Nanos now);

  ClientContext& context_;
  ReadQueues& queues_;
  BatchSender& sender_;
  CompletionQueue& completions_;
  bool is_ordering_ = false;  // The sender's batch holds reads of this turn, and nothing else.
  std::vector<ReadTicket> lost_;
};

}  // namespace annulus::statemachine
