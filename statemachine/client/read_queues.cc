#include "statemachine/client/read_queues.h"

#include <algorithm>
#include <utility>

#include "statemachine/batch/stream_reads.h"

namespace annulus::statemachine {
namespace {

/// A free slot keeps a body or a reply of at most this size for the next read.
constexpr std::size_t kSlotBytesKept = 512;
/// A read waits at least this long for a tick, and longer each time.
constexpr Nanos kTickWaitMin = 200 * kMicrosecond;
/// The first pipeline after this time tries the faster way again, and may be sent twice.
constexpr Nanos kOrderReadsFor = kSecond;

}  // namespace

std::span<std::byte> ReadQueues::add(const PendingCommand& command, std::uint8_t service,
                                     std::uint8_t flags, std::uint32_t bytes) {
  if (free_ == kNoRead) [[unlikely]] {
    free_ = static_cast<std::uint32_t>(reads_.size());
    reads_.emplace_back().command.read = {free_, 1};
  }
  Read& read = reads_[free_];
  const ReadTicket ticket = read.command.read;
  free_ = std::exchange(read.next, kNoRead);
  Stream& stream = streams_[command.stream];
  read.command = command;
  read.command.read = ticket;
  read.bytes = bytes;
  read.writes_before = stream.writes_submitted;
  read.state = State::kUnsent;
  read.service = service;
  read.flags = flags;
  read.timeout = command.deadline - command.submitted;
  read.time = 0;
  read.fence = context_.options.reorders_reads ? 0 : context_.writes_given_up;
  if (read.body_memory.size() < bytes) read.body_memory.resize(bytes);
  memory_bytes_ += sizeof(Read) + bytes;
  next_deadline_ = std::min(next_deadline_, command.deadline);

  (stream.last == kNoRead ? stream.first : reads_[stream.last].next) = ticket.slot;
  stream.last = ticket.slot;
  if (stream.unsent == kNoRead) stream.unsent = ticket.slot;
  mark_due(command.stream);
  return {read.body_memory.data(), bytes};
}

bool ReadQueues::may_repeat(const Read& read) const {
  return read.writes_before == streams_[read.command.stream].writes_submitted;
}

bool ReadQueues::awaits_fence(const Read& read) const {
  return (read.fence > context_.writes_fenced || awaits_fence(read.command.stream)) &&
         read.flags != kStaleRead;
}

/// It visits every read, so only expire() calls it, which does that anyway.
void ReadQueues::check_invariants() const {
  std::uint64_t bytes = 0;
  for (const Read& read : reads_) {
    if (read.state == State::kFree) continue;
    const Stream& stream = streams_[read.command.stream];
    CHECK(stream.first != kNoRead);
    if (stream.first == read.command.read.slot) bytes += check_stream(stream);
  }
  CHECK(bytes == memory_bytes_);
}

/// Returns the memory that the stream's reads take. It must have some.
std::uint64_t ReadQueues::check_stream(const Stream& stream) const {
  CHECK(!reads_[stream.first].has_answer);
  std::uint64_t bytes = 0;
  std::uint32_t asked = 0;
  bool is_unsent = false;
  for (std::uint32_t slot = stream.first; slot != kNoRead; slot = reads_[slot].next) {
    const Read& read = reads_[slot];
    is_unsent |= slot == stream.unsent;
    CHECK(read.state != State::kFree && (read.state == State::kUnsent) == is_unsent);
    CHECK((read.next == kNoRead) == (slot == stream.last));
    // Only a position protects a read from the later writes of its stream.
    CHECK(read.state == State::kPositioned || may_repeat(read));
    asked += read.state == State::kAsked ? 1 : 0;
    bytes += sizeof(Read) + read.bytes + (read.has_answer ? read.reply_memory.size() : 0);
  }
  CHECK(asked == stream.asked && (asked == 0 || stream.writes == 0));
  CHECK(is_unsent == (stream.unsent != kNoRead));
  CHECK(!is_unsent || stream.writes != 0 || stream.is_due);
  return bytes;
}

inline void ReadQueues::mark_due(std::uint32_t index) {
  Stream& stream = streams_[index];
  if (stream.is_due || stream.writes != 0 || stream.unsent == kNoRead) return;
  stream.is_due = true;
  due_.push_back(index);
}

void ReadQueues::place_again() {
  for (Read& read : reads_) {
    if (read.state == State::kFree || read.command.place >= PartitionMap::kSeveral) continue;
    read.command.place =
        static_cast<std::uint8_t>(context_.groups.place_of(read.service, read.body()));
  }
}

void ReadQueues::on_write_ended(std::uint32_t stream, bool needs_fence) {
  if (needs_fence) streams_[stream].fence = context_.writes_given_up;
  CHECK(streams_[stream].writes-- != 0);
  mark_due(stream);
}

void ReadQueues::on_answer(ReadTicket ticket, const Answer& answer, Nanos now,
                           std::vector<Completion>& completions) {
  if (!awaits(ticket)) return;
  Read& read = reads_[ticket.slot];
  DCHECK(read.state != State::kFree);
  Stream& stream = streams_[read.command.stream];
  if (stream.first != ticket.slot) {
    read.reply_memory.assign(answer.reply.begin(), answer.reply.end());
    read.answer = answer;
    read.answer.reply = read.reply_memory;
    read.has_answer = true;
    memory_bytes_ += answer.reply.size();
    // The first read may wait for a slow user.
    context_.admission.release_early(read.command.cost);
    return;
  }
  settle_first(stream, answer, now, completions);
  while (stream.first != kNoRead && reads_[stream.first].has_answer) {
    settle_first(stream, reads_[stream.first].answer, now, completions);
  }
}

/// Completes the stream's first read, or has it and all later ones sent again.
inline void ReadQueues::settle_first(Stream& stream, Answer answer, Nanos now,
                                     std::vector<Completion>& completions) {
  Read& read = reads_[stream.first];
  const bool is_overtaken = !may_repeat(read);
  // Questions to single groups about themselves need no order among each other.
  const bool is_independent = read.command.place >= PartitionMap::answered_by(0);
  if (is_independent && context_.groups.is_divided()) stream.position = 0;
  // An entity service answers kTryAgain until its first tick. The later commands must wait for
  // that.
  const bool needs_tick =
      answer.status == kClockBehind || (answer.status == CommandStatus::kTryAgain && !is_overtaken);
  if (needs_tick) [[unlikely]] {
    CHECK(!is_overtaken);
    if (answer.status == kClockBehind) {
      context_.sink.on_clock_behind(context_.options.partitions, read.time);
    }
    stream.send_at = now + std::max(kTickWaitMin, (now - read.command.submitted) / 2);
    return rewind(stream, false, now);
  }
  if (answer.status == CommandStatus::kOutcomeUnknown) [[unlikely]] {
    if (is_overtaken) answer.status = kPositionLost;
  } else if (answer.status == kPositionLost || answer.position < stream.position) [[unlikely]] {
    if (context_.groups.is_divided()) stream.orders_reads_until = now + kOrderReadsFor;
    if (!is_overtaken) return rewind(stream, answer.status != kPositionLost, now);
    answer = {.status = kPositionLost};
  } else {
    stream.position = answer.position;
  }
  // A product is cheaper than a quotient, and most replies are short.
  if (std::uint64_t{++stream.carried_max} * (answer.reply.size() + 1) > kCarriedReplyBytesMax) {
    stream.carried_max =
        std::max<std::uint32_t>(kCarriedReplyBytesMax / (answer.reply.size() + 1), 1);
  }
  const PendingCommand& command = read.command;
  // A positioned read has an even position, and reflects only a part of its instance.
  const consensus::Instance as_of{(std::max<std::uint64_t>(answer.position, 1) - 1) / 2};
  completions.push_back({command.tag, SessionHandle{command.session}, answer.status, answer.reply,
                         now - command.submitted, answer.stale_as_of, as_of});

  context_.admission.release(command.cost);
  if (is_in_session(command.stream)) sessions_[command.session].on_read_answered();
  end_attempt(stream, read, State::kFree);
  memory_bytes_ -= sizeof(Read) + read.bytes;
  if (read.bytes > kSlotBytesKept) read.body_memory = std::vector<std::byte>();
  if (stream.unsent == stream.first) stream.unsent = read.next;
  stream.first = std::exchange(read.next, free_);
  free_ = command.read.slot;
  if (stream.first != kNoRead) return;
  DCHECK(stream.asked == 0 && stream.unsent == kNoRead);
  stream.last = kNoRead;
  stream.position = 0;
  stream.send_at = 0;
}

/// A read that is sent after another has completed sees at least as much, so no position is kept.
void ReadQueues::rewind(Stream& stream, bool renews_deadlines, Nanos now) {
  for (std::uint32_t slot = stream.first; slot != kNoRead; slot = reads_[slot].next) {
    Read& read = reads_[slot];
    end_attempt(stream, read, State::kUnsent);
    Nanos& deadline = read.command.deadline;
    if (renews_deadlines || deadline == kNever) deadline = now + read.timeout;
    next_deadline_ = std::min(next_deadline_, deadline);
    context_.count(ClientCounter::kReadsRepeated);
  }
  stream.unsent = stream.first;
  stream.position = 0;
  mark_due(reads_[stream.first].command.stream);
  CHECK(check_stream(stream) <= memory_bytes_);
}

inline void ReadQueues::end_attempt(Stream& stream, Read& read, State next) {
  stream.positioned -= read.state == State::kPositioned ? 1 : 0;
  stream.asked -= std::exchange(read.state, next) == State::kAsked ? 1 : 0;
  read.command.read.attempt += 2;  // It stays odd, since 0 means no read.
  if (!std::exchange(read.has_answer, false)) return;
  memory_bytes_ -= read.reply_memory.size();
  if (read.reply_memory.capacity() > kSlotBytesKept) {
    released_.push_back(std::exchange(read.reply_memory, {}));
  }
}

void ReadQueues::extend_deadlines(std::uint32_t stream, Nanos deadline) {
  if (!is_ordered(stream)) return;
  for (std::uint32_t slot = streams_[stream].first; slot != kNoRead; slot = reads_[slot].next) {
    reads_[slot].command.deadline = std::max(reads_[slot].command.deadline, deadline);
  }
}

void ReadQueues::expire(Nanos extension, Nanos now, std::vector<Completion>& completions) {
  check_invariants();
  next_deadline_ = kNever;
  for (Read& read : reads_) {
    if (read.state == State::kFree || read.state == State::kAsked || read.has_answer) continue;
    PendingCommand& command = read.command;
    if (extension != 0 && command.deadline <= now && !std::exchange(command.is_extended, true)) {
      command.deadline = now + extension;
    }
    if (command.deadline <= now) {
      on_answer(command.read, {.status = CommandStatus::kOutcomeUnknown}, now, completions);
    } else {
      next_deadline_ = std::min(next_deadline_, command.deadline);
    }
  }
}

}  // namespace annulus::statemachine
