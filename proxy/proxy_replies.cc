// The proxy's replies: its own and the cluster's, which go out in the order of the commands.
#include <algorithm>
#include <string>

#include "proxy/proxy.h"

namespace annulus::proxy {
namespace {

using statemachine::CommandStatus;
using statemachine::Completion;

}  // namespace

std::uint32_t Proxy::take_slot(Connection& connection) {
  const std::uint32_t index = slots_free_;
  if (index == kNone) return kNone;
  Slot& slot = slots_[index];
  slots_free_ = slot.next;
  slot.connection = connection.index;
  slot.next = kNone;
  slot.resp3 = connection.resp3;
  slot.done = false;
  slot.muted = connection.muted();
  slot.reply_units = 0;
  slot.short_bytes = 0;
  return index;
}

void Proxy::give_back(std::uint32_t index) {
  slots_[index].connection = kNone;
  slots_[index].next = slots_free_;
  slots_free_ = index;
}

void Proxy::append_slot(Connection& connection, std::uint32_t index) {
  if (connection.slots_last == kNone) {
    connection.slots_first = index;
  } else {
    slots_[connection.slots_last].next = index;
  }
  connection.slots_last = index;
  ++connection.pending;
  connection.pending_units += slots_[index].reply_units;
}

void Proxy::pop_slot(Connection& connection) {
  const std::uint32_t index = connection.slots_first;
  connection.slots_first = slots_[index].next;
  if (connection.slots_first == kNone) connection.slots_last = kNone;
  --connection.pending;
  connection.pending_units -= slots_[index].reply_units;
  give_back(index);
}

/// Puts a whole reply aside until those before it are there.
void Proxy::keep_reply(Slot& slot, ByteChain& reply) {
  slot.done = true;
  if (reply.bytes() <= Slot::kShortBytes) {
    slot.short_bytes = static_cast<std::uint8_t>(reply.bytes());
    reply.copy_to(slot.short_reply);
    reply.clear(chunks_);
  } else {
    slot.bytes = reply;
    reply = ByteChain{};
  }
}

/// Where the next reply of the proxy's own goes: straight out, unless earlier ones are awaited or
/// the client wants none.
RespWriter Proxy::begin_answer(Connection& connection) {
  counters_[ProxyCounter::kCommandsLocal].add();
  const bool straight = connection.pending == 0 && !connection.muted();
  return {straight ? connection.out : scratch_reply_, chunks_, connection.resp3,
          &local_.server().statistics().errors()};
}

/// run() saw to a slot.
void Proxy::end_answer(Connection& connection, const RespWriter& writer) {
  if (connection.muted()) {
    scratch_reply_.clear(chunks_);
    return;
  }
  if (connection.pending == 0) {
    mark_dirty(connection);
  } else {
    const std::uint32_t index = take_slot(connection);
    CHECK(index != kNone);
    keep_reply(slots_[index], scratch_reply_);
    append_slot(connection, index);
  }
  check_output(connection, writer);
}

void Proxy::answer_error(Connection& connection, std::string_view error) {
  answer(connection, [error](RespWriter& writer) { writer.error(error); });
}

void Proxy::answer_too_large(Connection& connection, std::uint32_t bytes) {
  answer_error(connection, "ERR command is too large: " + std::to_string(bytes) +
                               " bytes for the cluster, at most " +
                               std::to_string(statemachine::kBodyBytesMax) +
                               "; name fewer keys at a time");
}

void Proxy::answer_not_taken(Connection& connection) {
  answer_error(connection,
               "ERR not executed: the cluster did not take the command in time; see that a "
               "coordinator and replicas run and that the proxy reaches them");
}

void Proxy::answer_ok(Connection& connection) {
  answer(connection, [](RespWriter& writer) { writer.ok(); });
}

void Proxy::check_output(Connection& connection, const RespWriter& writer) {
  if (writer.failed()) {
    abort(connection, ProxyCounter::kCloseNoMemory);
  } else if (connection.out.bytes() > std::uint64_t{chunks_.count()} * Chunk::kBytes / 2) {
    // Only replies much larger than expected get there: all of the room for clients that read late.
    abort(connection, ProxyCounter::kCloseOutputFull);
  }
}

void Proxy::on_completions(std::span<const Completion> completions, Nanos now) {
  for (const Completion& completion : completions) complete(completion, now);
}

void Proxy::complete(const Completion& completion, Nanos now) {
  if ((completion.tag & BlockedCommands::kTagBit) != 0) return blocked_.on_answer(completion, now);
  if ((completion.tag & HubClient::kTagBit) != 0)
    return subscribers_.member().on_answer(completion, now);
  if ((completion.tag & PublishThrottle::kTagBit) != 0)
    return publishers_.on_answer(completion, now);
  const auto index = static_cast<std::uint32_t>(completion.tag);
  if (index == kNone) {
    return completion.tag == kLevelTag ? learn_level(completion, now) : learn_time(completion, now);
  }
  publishers_.on_completed(index);
  Slot& slot = slots_[index];
  if (completion.status != CommandStatus::kOk && completion.status != CommandStatus::kNotFound &&
      completion.status != CommandStatus::kRefused) {
    counters_[ProxyCounter::kErrorReplies].add();
  }
  if (completion.status != CommandStatus::kOutcomeUnknown) cluster_silent_ = false;
  if (slot.connection == kNone) {  // its client is gone
    record_completion(completion, false, now);
    give_back(index);
    return;
  }
  Connection& connection = connections_[slot.connection];
  const auto bytes = static_cast<std::uint32_t>(completion.reply.size()) + 16;
  if (slot.reply_units > 0) {
    connection.long_bytes_expected =
        std::max(bytes, connection.long_bytes_expected - connection.long_bytes_expected / 4);
  } else {
    connection.reply_bytes_expected =
        std::max(bytes, connection.reply_bytes_expected - connection.reply_bytes_expected / 16);
    note_value(bytes);
  }
  const bool first = connection.slots_first == index;
  const bool muted = slot.muted;
  RespWriter writer(first && !muted ? connection.out : scratch_reply_, chunks_, slot.resp3,
                    &local_.server().statistics().errors());
  render(connection, slot, completion, now, writer);
  record_completion(completion, writer.wrote_error(), now);
  if (muted) scratch_reply_.clear(chunks_);
  if (first) {
    pop_slot(connection);
    deliver_done(connection);
    mark_dirty(connection);
  } else {
    counters_[ProxyCounter::kRepliesOutOfOrder].add();
    keep_reply(slot, scratch_reply_);
  }
  if (!muted) check_output(connection, writer);
}

/// Replies that were waiting for the one just delivered.
void Proxy::deliver_done(Connection& connection) {
  while (connection.slots_first != kNone && slots_[connection.slots_first].done) {
    Slot& slot = slots_[connection.slots_first];
    const bool fits = slot.short_bytes > 0
                          ? connection.out.append(chunks_, {slot.short_reply, slot.short_bytes})
                          : connection.out.take(chunks_, slot.bytes);
    if (!fits) abort(connection, ProxyCounter::kCloseNoMemory);
    pop_slot(connection);
  }
}

}  // namespace annulus::proxy
