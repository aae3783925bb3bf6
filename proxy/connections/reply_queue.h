// Writes each connection's replies in the order of its commands. A command at the cluster has a
// slot, and so has a reply that waits for an earlier one. The connections of a thread share the
// slots. A slot's index is the command's tag at the cluster's client.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "proxy/connections/connection_table.h"

namespace annulus::proxy {

struct Slot {
  static constexpr std::uint32_t kShortBytes = 25;

  std::uint32_t connection = kNone;  // kNone if the connection is gone, or the slot is free
  std::uint32_t next = kNone;        // in the connection's queue, or in the free list
  ReplyShape shape{};
  bool resp3 = false;
  bool done = false;             // The reply is here, and waits for those before it.
  bool muted = false;            // The client wants no reply.
  std::uint8_t reply_units = 0;  // see ReplyMemory::reply_units()
  std::uint8_t short_bytes = 0;
  char short_reply[kShortBytes];
  ByteChain bytes;  // a reply that is not short, or before that the notes of a transaction
};
static_assert(sizeof(Slot) <= 64);

/// Records the command of `trace` as answered. `connection` is null if its client has left.
inline void record_call(ThreadState& state, const CommandTrace& trace, const Connection* connection,
                        bool failed, Nanos now) {
  const Nanos waited = now - trace.began_at;
  state.statistics.count_call(*trace.command, waited, failed);
  if (state.slow_log.wants(waited) && connection != nullptr) {
    state.slow_log.add(state.shared.slow_log_id_next++, trace, waited, connection->peer,
                       connection->name, state.unix_time_us() / 1'000'000);
  }
}

class ReplyQueue final : private DirectOutput {
 public:
  ReplyQueue(ThreadState& state, ConnectionTable& connections, ChunkPool& chunks,
             std::uint32_t in_flight_max);

  std::size_t slot_count() const { return slots_.size(); }
  /// Returns the slot that add_slot() will take, or kNone.
  std::uint32_t free_slot() const { return free_; }
  Slot& add_slot(Connection& connection, ReplyShape shape, std::uint8_t reply_units);
  Slot& last_slot(const Connection& connection) { return slots_[connection.slots_last]; }
  CommandTrace& last_trace(const Connection& connection) { return traces_[connection.slots_last]; }
  /// Returns null if the client has left.
  Connection* connection_of(std::uint64_t tag) {
    return slots_[tag].connection == kNone ? nullptr : &connections_.all()[slots_[tag].connection];
  }

  /// Answers a command without the cluster. If others are pending, there must be a free slot.
  template <typename Write>
  void answer(Connection& connection, const Write& write) {
    state_.counters[ProxyCounter::kCommandsLocal].add();
    const bool is_direct = connection.pending == 0 && !connection.muted();
    RespWriter writer = writer_for(is_direct ? connection.out : scratch_, connection.resp3);
    write(writer);
    end_answer(connection, writer);
  }
  void answer_ok(Connection& connection);
  void answer_error(Connection& connection, std::string_view error);
  /// Answers with an error that also makes the open transaction fail.
  void reject(Connection& connection, std::string_view error);

  /// Takes the cluster's reply. Unless the client has left, it calls render(connection, slot,
  /// writer).
  template <typename Render>
  void complete(const statemachine::Completion& completion, Nanos now, const Render& render) {
    const auto index = static_cast<std::uint32_t>(completion.tag);
    Slot& slot = slots_[index];
    Connection* const connection = connection_of(index);
    if (connection == nullptr) {
      record(completion, nullptr, false, now);
      return release(index);
    }
    const bool is_direct = connection->slots_first == index && !slot.muted;
    RespWriter writer = writer_for(is_direct ? connection->out : scratch_, slot.resp3);
    if (is_direct) writer.set_direct_output(*this);
    rendered_ = connection;
    render(*connection, slot, writer);
    record(completion, connection, writer.wrote_error(), now);
    deliver(*connection, index, writer);
  }

  /// Writes what has no slot: a message, or the reply for a parked connection.
  void send(Connection& connection, std::string_view resp,
            statemachine::CommandStatus status = statemachine::CommandStatus::kOk);
  /// Makes forget() free a slot whose answer has come, but was not given to complete().
  void abandon(std::uint64_t tag) { slots_[tag].done = true; }
  /// Drops the replies of a connection that is being freed.
  void forget(Connection& connection);

 private:
  RespWriter writer_for(ByteChain& chain, bool resp3) {
    return {chain, chunks_, resp3, &state_.statistics.errors()};
  }
  void end_answer(Connection& connection, const RespWriter& writer);
  void record(const statemachine::Completion& completion, const Connection* connection,
              bool wrote_error, Nanos now);
  void deliver(Connection& connection, std::uint32_t index, const RespWriter& writer);
  std::size_t send_directly(std::string_view bytes) override;
  void hold_back(Slot& slot);
  void pop_slot(Connection& connection);
  void release(std::uint32_t index);
  void check_output(Connection& connection, const RespWriter& writer);

  ThreadState& state_;
  ConnectionTable& connections_;
  ChunkPool& chunks_;
  std::vector<Slot> slots_;
  std::vector<CommandTrace> traces_{slots_.size()};  // by slot
  std::uint32_t free_ = kNone;
  Connection* rendered_ = nullptr;  // whose reply complete() is writing
  ByteChain scratch_;               // for a reply that is muted or held back
};

}  // namespace annulus::proxy
