#include "proxy/connections/reply_queue.h"

#include <utility>

#include "proxy/connections/tracker.h"
#include "proxy/protocol/commands/reply.h"

namespace annulus::proxy {

/// There is a slot for every command in flight, and as many for replies that are held back.
ReplyQueue::ReplyQueue(ThreadState& state, ConnectionTable& connections, ChunkPool& chunks,
                       std::uint32_t in_flight_max)
    : state_(state), connections_(connections), chunks_(chunks), slots_(2 * in_flight_max) {
  for (std::uint32_t i = 0; i < slots_.size(); ++i) release(i);
}

Slot& ReplyQueue::add_slot(Connection& connection, ReplyShape shape, std::uint8_t reply_units) {
  const std::uint32_t index = free_;
  Slot& slot = slots_[index];
  free_ = std::exchange(slot.next, kNone);
  (connection.slots_last == kNone ? connection.slots_first : last_slot(connection).next) = index;
  connection.slots_last = index;
  ++connection.pending;
  connection.pending_units += reply_units;
  slot.connection = connection.index;
  slot.shape = shape;
  slot.resp3 = connection.resp3;
  slot.done = false;
  slot.muted = connection.muted();
  slot.reply_units = reply_units;
  return slot;
}

void ReplyQueue::pop_slot(Connection& connection) {
  const std::uint32_t index = connection.slots_first;
  connection.slots_first = slots_[index].next;
  if (connection.slots_first == kNone) connection.slots_last = kNone;
  --connection.pending;
  connection.pending_units -= slots_[index].reply_units;
  release(index);
}

void ReplyQueue::release(std::uint32_t index) {
  slots_[index].connection = kNone;
  slots_[index].next = std::exchange(free_, index);
}

/// The last byte is left to the flush at the end of the turn, which also finds a failed socket.
std::size_t ReplyQueue::send_directly(std::string_view bytes) {
  Connection& connection = *rendered_;
  if (connection.tls != nullptr || connection.write_blocked || connection.aborted) return 0;
  const std::size_t sent = connection.write_with(bytes.substr(0, bytes.size() - 1));
  state_.counters[ProxyCounter::kBytesOut].add(sent);
  const std::uint64_t queued = std::min<std::uint64_t>(sent, connection.out.bytes());
  connection.out.consume(chunks_, queued);
  return sent - queued;
}

/// Moves the reply in `scratch_` into its slot.
void ReplyQueue::hold_back(Slot& slot) {
  const bool is_short = scratch_.bytes() <= Slot::kShortBytes;
  slot.done = true;
  slot.short_bytes = is_short ? static_cast<std::uint8_t>(scratch_.bytes()) : 0;
  if (is_short) {
    scratch_.copy_to(slot.short_reply);
    scratch_.clear(chunks_);
  } else {
    slot.bytes = std::exchange(scratch_, {});
  }
}

void ReplyQueue::end_answer(Connection& connection, const RespWriter& writer) {
  if (connection.muted()) return scratch_.clear(chunks_);
  if (connection.pending == 0) {
    connections_.dirty().push(connection);
  } else {
    CHECK(free_ != kNone);
    hold_back(add_slot(connection, {}, 0));
  }
  check_output(connection, writer);
}

void ReplyQueue::answer_ok(Connection& connection) {
  answer(connection, [](RespWriter& writer) { writer.ok(); });
}

void ReplyQueue::answer_error(Connection& connection, std::string_view error) {
  answer(connection, [error](RespWriter& writer) { writer.error(error); });
}

void ReplyQueue::reject(Connection& connection, std::string_view error) {
  answer_error(connection, error);
  if (connection.transaction.open()) connection.transaction.fail();
  if (connection.tracker != nullptr) connection.tracker->is_exception = false;
}

void ReplyQueue::record(const statemachine::Completion& completion, const Connection* connection,
                        bool wrote_error, Nanos now) {
  using statemachine::CommandStatus;
  CommandTrace& trace = traces_[completion.tag];
  if (trace.command == nullptr) return;
  const ReplyShape shape = slots_[completion.tag].shape;
  if (is_looked_up_value(shape)) {
    state_.statistics.hit_counts().add_value(completion.status);
  } else if (const std::uint32_t lookups = count_lookups(*trace.command, trace.argument_count)) {
    state_.statistics.hit_counts().add(lookups, shape, completion.status, completion.reply);
  }
  if (completion.status == CommandStatus::kNoSpace) {
    state_.statistics.count_rejected(*trace.command);
  } else {
    // An error among the replies of a transaction is not an error of EXEC.
    const bool failed = wrote_error && (shape != ReplyShape::kTransaction ||
                                        completion.status != CommandStatus::kOk);
    record_call(state_, trace, connection, failed, now);
  }
  trace.command = nullptr;
}

void ReplyQueue::deliver(Connection& connection, std::uint32_t index, const RespWriter& writer) {
  const bool muted = slots_[index].muted;
  if (muted) scratch_.clear(chunks_);
  if (connection.slots_first == index) {
    pop_slot(connection);
    while (connection.slots_first != kNone && slots_[connection.slots_first].done) {
      Slot& slot = slots_[connection.slots_first];
      const bool fits = slot.short_bytes > 0
                            ? connection.out.append(chunks_, {slot.short_reply, slot.short_bytes})
                            : connection.out.take(chunks_, slot.bytes);
      if (!fits) connections_.abort(connection, ProxyCounter::kCloseNoMemory);
      pop_slot(connection);
    }
    connections_.dirty().push(connection);
  } else {
    state_.counters[ProxyCounter::kRepliesOutOfOrder].add();
    hold_back(slots_[index]);
  }
  if (!muted) check_output(connection, writer);
}

void ReplyQueue::send(Connection& connection, std::string_view resp,
                      statemachine::CommandStatus status) {
  RespWriter writer = writer_for(connection.out, connection.resp3);
  status == statemachine::CommandStatus::kOk ? writer.encoded(resp)
                                             : writer.error(error_text(status));
  connections_.dirty().push(connection);
  check_output(connection, writer);
}

void ReplyQueue::check_output(Connection& connection, const RespWriter& writer) {
  if (writer.failed()) {
    connections_.abort(connection, ProxyCounter::kCloseNoMemory);
  } else if (connection.out.bytes() > chunks_.total_bytes() / 2) {
    // Only replies that are much larger than expected can fill the whole half for late readers.
    connections_.abort(connection, ProxyCounter::kCloseOutputFull);
  }
}

void ReplyQueue::forget(Connection& connection) {
  connection.out.clear(chunks_);
  while (connection.slots_first != kNone) {
    const std::uint32_t index = connection.slots_first;
    Slot& slot = slots_[index];
    connection.slots_first = slot.next;
    slot.bytes.clear(chunks_);
    slot.connection = kNone;
    if (slot.done) release(index);  // The others are released when the cluster answers.
  }
}

}  // namespace annulus::proxy
