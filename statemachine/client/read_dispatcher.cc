#include "statemachine/client/read_dispatcher.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

/// Replies usually make room for reads much sooner than this.
constexpr Nanos kDispatchAgain = kMillisecond;

}  // namespace

void ReadDispatcher::on_read(std::uint32_t index) {
  ReadQueues::Stream& stream = queues_.stream(index);
  if (stream.writes == 0 || stream.unsent != stream.last || queues_.is_in_session(index)) return;
  const PendingBatch* const batch = sender_.builder().batch();
  if (batch == nullptr || batch->sequence != stream.write_batch ||
      stream.write_index >= batch->count()) {
    return;
  }
  // A batch whose commands have all expired leaves its sequence to the next one.
  const PendingCommand& write = batch->commands[stream.write_index];
  const bool is_own = write.kind == PendingCommand::Kind::kCommand && write.stream == index;
  if (!is_own || write.done) return;
  const Size reads = unsent_size(stream);
  if (has_positions_for(stream, reads) && fits(reads, 0)) position_unsent(stream, true);
}

/// It stops counting at a size that fits no batch.
inline ReadDispatcher::Size ReadDispatcher::unsent_size(const ReadQueues::Stream& stream) {
  Size size;
  for (std::uint32_t slot = stream.unsent; slot != ReadQueues::kNoRead && fits_new_batch(size);) {
    const ReadQueues::Read& read = queues_.at(slot);
    size = {size.commands + 1, size.bytes + command_bytes(read.bytes)};
    slot = read.next;
  }
  return size;
}

inline bool ReadDispatcher::has_positions_for(const ReadQueues::Stream& stream, const Size& reads) {
  return sender_.positioned().has_room() &&
         (!context_.groups.carries_reads() ||
          stream.positioned + reads.commands <= stream.carried_max);
}

/// Carried reads leave a part of the value to their write and the index.
inline bool ReadDispatcher::fits_new_batch(const Size& reads) const {
  const std::uint32_t bytes_max = context_.groups.carries_reads()
                                      ? context_.options.value_bytes_max / 4 * 3
                                      : PositionedBatches::kReadBytesMax;
  return reads.commands < kCommandsPerBatchMax && reads.bytes <= bytes_max;
}

/// Whether the batch that is being filled takes the reads and one more write.
inline bool ReadDispatcher::fits(const Size& reads, std::uint32_t write_bytes) {
  const PendingBatch& batch = *sender_.builder().batch();
  if (batch.count() + batch.positioned.size() + reads.commands >= kCommandsPerBatchMax)
    return false;
  if (!batch.carries_reads && !context_.groups.carries_reads()) {
    return batch.positioned_bytes + reads.bytes <= PositionedBatches::kReadBytesMax;
  }
  return fits_new_batch(reads) &&
         sender_.builder().can_carry(reads.commands + 1, reads.bytes + write_bytes);
}

/// A position says nothing about the writes of another session.
bool ReadDispatcher::can_position_reads(const ReadQueues::Stream& stream, SessionHandle session) {
  const bool is_bound = stream.writes != 0 || stream.first != stream.unsent;
  if (stream.asked != 0 || (is_bound && stream.session != raw(session))) return false;
  const Size reads = unsent_size(stream);
  return has_positions_for(stream, reads) && fits_new_batch(reads);
}

/// A write that fits no value together with the reads has to wait until they are answered.
bool ReadDispatcher::make_room(std::uint32_t index, std::uint32_t bytes, Nanos now) {
  const ReadQueues::Stream& stream = queues_.stream(index);
  if (stream.unsent == ReadQueues::kNoRead) return sender_.make_room(bytes, now);
  const Size reads = unsent_size(stream);
  const bool is_full = sender_.builder().batch() != nullptr && !fits(reads, bytes);
  return (!is_full || sender_.flush(now)) && sender_.make_room(bytes, now) && fits(reads, bytes);
}

void ReadDispatcher::on_write(const PendingCommand& write, bool is_long) {
  ReadQueues::Stream& stream = queues_.stream(write.stream);
  DCHECK(stream.asked == 0 && (!is_long || stream.first == ReadQueues::kNoRead));
  ++stream.writes;
  ++stream.writes_submitted;
  stream.session = write.session;
  stream.write_batch = 0;
  if (is_long) return;
  const PendingBatch& batch = *sender_.builder().batch();
  stream.write_batch = batch.sequence;
  stream.write_index = batch.count() - 1;
  position_unsent(stream, false);
}

inline void ReadDispatcher::position_unsent(ReadQueues::Stream& stream, bool is_after) {
  PendingBatch& batch = *sender_.builder().batch();
  DCHECK(batch.sequence == stream.write_batch && stream.write_index < batch.count());
  while (stream.unsent != ReadQueues::kNoRead) {
    const ReadQueues::Read& read = queues_.at(stream.unsent);
    batch.positioned.push_back({read.command.read, stream.write_index, is_after});
    batch.positioned_bytes += command_bytes(read.bytes);
    batch.carries_reads |= context_.groups.carries_reads();
    queues_.on_sent(stream, ReadQueues::State::kPositioned);
  }
  DCHECK(batch.carries_reads || batch.positioned_bytes <= PositionedBatches::kReadBytesMax);
}

Nanos ReadDispatcher::poll(Nanos now) {
  PositionedBatches& positioned = sender_.positioned();
  Nanos due = positioned.poll(sender_.proposer(), now, lost_);
  for (const ReadTicket read : lost_) completions_.finish_read(read, {kPositionLost}, now);
  lost_.clear();
  completions_.hand_over(now);
  const PositionedBatches::Replica* const local = positioned.choose_replica();
  sender_.reads().reader().set_local(local != nullptr ? local->channel : nullptr,
                                     local != nullptr ? local->index : consensus::Reader::kNobody);
  if (queues_.due().empty()) return due;

  const std::uint64_t time = context_.sink.reader_time();
  std::erase_if(queues_.due(), [&](std::uint32_t index) {
    ReadQueues::Stream& stream = queues_.stream(index);
    DCHECK(stream.is_due);
    const Nanos again = send_unsent(stream, time, now);
    due = std::min(due, again);
    stream.is_due = again != kNever;
    return !stream.is_due;
  });
  if (std::exchange(is_ordering_, false)) sender_.propose(now);
  return due;
}

/// Returns when to try again, or kNever if nothing is left to send.
Nanos ReadDispatcher::send_unsent(ReadQueues::Stream& stream, std::uint64_t time, Nanos now) {
  if (stream.writes != 0) return kNever;
  if (now < stream.send_at) return stream.send_at;
  for (; stream.unsent != ReadQueues::kNoRead; queues_.on_sent(stream, ReadQueues::State::kAsked)) {
    ReadQueues::Read& read = queues_.at(stream.unsent);
    if (read.has_answer) continue;  // It has passed its deadline.
    BatchBuilder* const builder = queues_.awaits_fence(read) ? nullptr : admit(read, now);
    if (builder == nullptr) return now + kDispatchAgain;
    // Several groups could disagree on whether a tick is needed.
    if (read.time == 0 && read.flags != kStaleRead &&
        context_.groups.is_of_one_group(read.command.place))
      read.time = time;
    const CommandHeader header{.sequence = read.time,
                               .bytes = read.bytes,
                               .acked_distance = kNoWriteAwaited,
                               .service = read.service,
                               .flags = kReadOnly};
    std::ranges::copy(read.body(), builder->append(header, read.command).data());
  }
  return kNever;
}

/// Returns the builder that has room for the read, or null if the read has to wait.
inline BatchBuilder* ReadDispatcher::admit(const ReadQueues::Read& read, Nanos now) {
  ReadBatches& reads = sender_.reads();
  const std::uint32_t bytes = command_bytes(read.bytes);
  const std::uint32_t stream = read.command.stream;
  const ReadQueues::Stream& queue = queues_.stream(stream);
  const bool needs_order =
      now < queue.orders_reads_until && queue.first != queue.last && read.flags != kStaleRead;
  if (!needs_order && reads.serves(read.flags, read.command.place, now)) [[likely]] {
    // Its answer would probably be older than those of the ordered reads before it.
    if (reads.has_ordered(stream)) return nullptr;
    return reads.admit(bytes, read.command, read.flags == kStaleRead, now) ? &reads.builder()
                                                                           : nullptr;
  }
  // In a batch without writes, the instance alone tells the position of an answer.
  if (!is_ordering_ || !sender_.builder().has_room_for(bytes)) {
    if (is_ordering_) sender_.propose(now);
    is_ordering_ = sender_.begin_retry(now);
    if (!is_ordering_) return nullptr;
  }
  DCHECK(sender_.builder().batch()->positioned.empty());
  reads.on_ordered_submitted(stream);
  return &sender_.builder();
}

}  // namespace annulus::statemachine
