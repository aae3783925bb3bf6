#include "proxy/cluster/submitter.h"

#include <string>
#include <utility>

#include "proxy/cluster/border_error.h"
#include "proxy/connections/logins.h"
#include "proxy/protocol/commands/command_errors.h"
#include "proxy/protocol/commands/reply.h"

namespace annulus::proxy {

Submitter::Submitter(ThreadState& state, statemachine::Client& client, SessionPool& sessions,
                     ClockSync& clock, ReplyMemory& memory, ReplyQueue& replies,
                     PublishThrottle& publishers, SettingsSync& settings, OverloadGate& gate,
                     std::uint32_t whole_bytes_max)
    : state_(state),
      client_(client),
      sessions_(sessions),
      clock_(clock),
      memory_(memory),
      replies_(replies),
      publishers_(publishers),
      settings_(settings),
      gate_(gate),
      whole_bytes_max_(whole_bytes_max) {}

template <typename Command>
std::uint32_t Submitter::place_of(const Command& command) {
  if (!client_.has_places()) return 0;
  placed_.resize(command.body_bytes());
  command.encode(placed_);
  placed_service_ = command.service();
  return client_.place_of(command.service(), placed_);
}
template std::uint32_t Submitter::place_of(const Request&);

/// A client learns of new rules only from the replicas' answers, and gets them with any read. One
/// read is enough for all commands that the connection has received before it.
[[gnu::cold]] Submitter::Outcome Submitter::check_border(Connection& connection, Nanos now) {
  if (!connection.has_checked_border && settings_.read_for(connection, now)) {
    connection.has_checked_border = true;
    return Outcome::kWait;
  }
  state_.counters[ProxyCounter::kRefusedAtBorder].add();
  return Outcome::kUnroutable;
}

/// `command` is a Request or a Transaction.
template <typename Command>
[[gnu::always_inline]] inline Submitter::Outcome Submitter::submit(Connection& connection,
                                                                   const Command& command,
                                                                   std::uint8_t flags,
                                                                   ReplyShape shape,
                                                                   std::uint16_t kind, Nanos now) {
  if (state_.refuses_commands && flags != statemachine::kStaleRead) [[unlikely]] {
    return Outcome::kUnready;
  }
  if (connection.pipeline.is_refused()) [[unlikely]] {
    return Outcome::kBehindRefusal;
  }
  const std::uint32_t place = place_of(command);
  if (place == statemachine::PartitionMap::kNowhere) return check_border(connection, now);
  // Waiting would hold up the connections that queue behind this one.
  if (client_.is_down(place) && flags != statemachine::kStaleRead) return Outcome::kGroupDown;
  const bool is_write = flags == 0;
  const std::uint8_t service = command.service();
  if (service == state_.options.services.kv || service == statemachine::kSystemService) {
    // A stale read does not wait for the cluster's clock to be synchronized.
    const bool stale = flags == statemachine::kStaleRead;
    if (!stale && !clock_.is_settled()) return wait_or_time_out(connection, false);
    if (flags == statemachine::kReadOnly && !is_long(command.body_bytes())) {
      if (clock_.precedes_read(place, command.counts_keys(), now))
        flags = statemachine::kOrderedRead;
    } else {
      clock_.tell_time(connection.pending != 0 ? &connection.session : nullptr, now);
    }
  } else if (flags == 0) {
    // A read of a key may be executed next to this write, and then goes by the ordered clock.
    clock_.tell_time(connection.pending != 0 ? &connection.session : nullptr, now);
  }
  const bool in_pieces = is_long(command.body_bytes());
  const bool several = place == statemachine::PartitionMap::kSeveral;
  connection.waits_for = in_pieces ? WaitsFor::kLongSession : WaitsFor::kCluster;
  // A long command uses another session than the pending ones.
  if (connection.pending != 0 && in_pieces) {
    connection.settling = true;
    return Outcome::kWait;
  }
  const bool needs_room = evictor_.is_in_use() && flags == 0 && shape != ReplyShape::kService;
  if (needs_room && !evictor_.admits(place, command.body_bytes(), now)) return Outcome::kWait;
  const PublishLoad load = command.publish_load();
  if (load.bytes != 0 && !publishers_.admit(connection, place, now)) {
    state_.counters[ProxyCounter::kPausedPublishers].add();
    return Outcome::kWait;
  }
  const bool needs_budget =
      several && !consensus::Rules{client_.feature_level()}.has_shared_credit();
  if (needs_budget) {
    const PartitionBudget::Verdict verdict =
        budget_.judge(service, placed_, state_.eviction.evicts(), now);
    if (verdict == PartitionBudget::Verdict::kRefuse) return Outcome::kNoSpace;
    if (verdict == PartitionBudget::Verdict::kWait) return wait_or_time_out(connection, in_pieces);
  }
  // Stale reads are answered while all other commands wait for a majority.
  kind = OverloadGate::kind_at(flags == statemachine::kStaleRead ? ~place : place, kind);
  if (connection.pending != 0 && kind != 0) kind |= statemachine::kFollowUp;
  if (!gate_.admits(connection, kind, now)) return wait_for_admission(connection);
  std::span<std::byte> body;
  const Outcome outcome =
      submit_to_session(connection, place, service, flags, command.body_bytes(), kind, now, body);
  if (outcome != Outcome::kSent) return outcome;
  if (needs_room) evictor_.charge(connection, place, command.body_bytes());
  if (load.bytes != 0) publishers_.on_submitted(replies_.free_slot(), place, load);
  connection.several = several || (connection.several && connection.pending != 0);
  replies_.add_slot(connection, shape,
                    ReplyMemory::reply_units(connection, command.reply_bytes_likely()));
  state_.counters[ProxyCounter::kCommandsReplicated].add();
  connection.refuse_next = false;
  connection.pipeline.on_sent(is_write);
  // The next commands, in other sessions, would overtake the pieces.
  if (in_pieces) connection.settling = true;
  command.encode(body);
  if (needs_budget) budget_.grant_headroom(body);
  return outcome;
}

inline Submitter::Outcome Submitter::submit_to_session(Connection& connection, std::uint32_t place,
                                                       std::uint8_t service, std::uint8_t flags,
                                                       std::uint32_t bytes, std::uint16_t kind,
                                                       Nanos now, std::span<std::byte>& body) {
  using statemachine::SubmitOutcome;
  // The slot is taken only after submit(), which completes no command and so cannot free another.
  const std::uint32_t slot = replies_.free_slot();
  if (slot == kNone) return Outcome::kWait;
  SessionPool::Group& group = sessions_.group(is_long(bytes));
  const bool has_session = connection.pending != 0;
  for (std::size_t left = has_session ? 1 : group.handles.size(); left > 0; --left) {
    if (client_.is_down(place) && flags != statemachine::kStaleRead) break;
    if (!has_session) connection.session = group.current();
    const SubmitOutcome outcome =
        client_.submit_at(place, connection.session, service, flags, bytes, slot, now, body,
                          state_.options.deadline, connection.index, connection.grant, kind);
    if (outcome == SubmitOutcome::kAccepted) return Outcome::kSent;
    if (outcome == SubmitOutcome::kTooLarge) return Outcome::kTooLarge;
    if (outcome == SubmitOutcome::kBusy) break;
    if (has_session && client_.holds_back_write(connection.session, connection.index)) {
      connection.settling = true;
      return Outcome::kWait;
    }
    // Other connections then begin in a session that has room.
    if (!group.handles.empty() && group.current() == connection.session) group.advance();
  }
  return wait_or_time_out(connection, is_long(bytes));
}

/// Only one connection waits for its whole deadline. The others then fail at once, until the
/// cluster answers something.
Submitter::Outcome Submitter::wait_or_time_out(Connection& connection, bool is_long) {
  connection.waits_for = is_long ? WaitsFor::kLongSession : WaitsFor::kCluster;
  if (!connection.refuse_next && !sessions_.is_cluster_silent()) return Outcome::kWait;
  connection.refuse_next = false;
  if (!is_long) sessions_.set_cluster_silent(true);
  state_.counters[ProxyCounter::kNotAcceptedInTime].add();
  return Outcome::kTimedOut;
}

/// Commands that stay under way say nothing about their cost if the cluster answers none at all.
[[gnu::cold]] Submitter::Outcome Submitter::wait_for_admission(Connection& connection) {
  if (sessions_.is_cluster_silent()) return wait_or_time_out(connection, false);
  return std::exchange(connection.refuse_next, false) ? Outcome::kOverloaded : Outcome::kWait;
}

bool Submitter::submit_request(Connection& connection, Nanos now) {
  // A replica that lags behind a cursor would take it for one from before a restore. It would not
  // know either that a user has been deleted.
  const bool stale = connection.stale_reads && request().shape() != ReplyShape::kEvents &&
                     !connection.has_moved && connection.tracker == nullptr &&
                     request().flags() == statemachine::kReadOnly &&
                     !may_be_revoked(state_, connection.user_name(), now);
  const Outcome outcome = submit(
      connection, request(), stale ? statemachine::kStaleRead : request().flags(),
      request().shape(), gate_.kind_of(connection, request().translation().arguments()), now);
  if (outcome == Outcome::kSent) {
    memory_.note_value(request().long_value_bytes());
  } else if (outcome != Outcome::kWait) {
    refuse(connection, outcome, request().body_bytes());
  }
  return outcome != Outcome::kWait;
}

Submitter::Outcome Submitter::submit_transaction(Connection& connection, Transaction& transaction,
                                                 ReplyShape shape, Nanos now) {
  const Outcome outcome = submit(connection, transaction, transaction.flags(), shape,
                                 gate_.kind_of(connection, transaction), now);
  if (outcome == Outcome::kSent) replies_.last_slot(connection).bytes = transaction.take_notes();
  return outcome;
}

[[gnu::cold]] bool Submitter::ask_for_removals(Connection& connection, Nanos now) {
  if (connection.pending != 0 && replies_.last_slot(connection).shape == ReplyShape::kRemovals) {
    return true;
  }
  builder_.prepare_removals();
  const Outcome outcome =
      submit(connection, request(), statemachine::kReadOnly, ReplyShape::kRemovals, 0, now);
  if (outcome != Outcome::kSent) return outcome != Outcome::kWait;
  state_.statistics.discount_replicated_command();
  return true;
}

void Submitter::refuse(Connection& connection, Outcome outcome, std::uint32_t body_bytes) {
  if (outcome == Outcome::kUnroutable) {
    return replies_.answer_error(
        connection, border_error(client_, state_.options.services.kv, placed_service_, placed_));
  }
  if (outcome == Outcome::kNoSpace) {
    return replies_.answer_error(connection, error_text(statemachine::CommandStatus::kNoSpace));
  }
  if (outcome != Outcome::kTooLarge) return refuse_for_now(connection, outcome);
  replies_.answer_error(connection, "ERR command is too large: " + std::to_string(body_bytes) +
                                        " bytes for the cluster, at most " +
                                        std::to_string(statemachine::kBodyBytesMax) +
                                        "; name fewer keys at a time");
}

/// Under overload, or while one group is down, other commands succeed at the same time, so a piece
/// of the pipeline may have been executed just before. A transaction is a whole pipeline to the
/// libraries, and Celery's worker needs LOADING for it.
void Submitter::refuse_for_now(Connection& connection, Outcome outcome) {
  Pipeline& pipeline = connection.pipeline;
  const bool is_exec = connection.last_command->id == CommandId::kExec;
  const Retry partial_outage = is_exec ? Retry::kByLibrary : Retry::kByApplication;
  std::string error;
  if (outcome == Outcome::kBehindRefusal) {
    error = pipeline.refuse(kAfterRefusal, Retry::kByApplication, pipeline.refusal_counter());
  } else if (outcome == Outcome::kGroupDown) {
    error = pipeline.refuse(
        "not executed: no server of the group that holds its keys answers; see `annulus cluster "
        "status`",
        partial_outage, ProxyCounter::kNotAcceptedInTime);
  } else if (outcome == Outcome::kOverloaded) {
    error = pipeline.refuse(kTooManyCostly, partial_outage, ProxyCounter::kRefusedOverload);
  } else if (outcome == Outcome::kUnready) {
    const std::string_view why = explain(state_.health.load(std::memory_order_relaxed));
    error = pipeline.refuse(std::string("not executed: the proxy ").append(why), Retry::kByLibrary);
  } else {
    CHECK(outcome == Outcome::kTimedOut);
    error = pipeline.refuse(kNotTakenInTime, Retry::kByLibrary, ProxyCounter::kNotAcceptedInTime);
  }
  // wait_or_time_out() has counted its own outcome.
  if (outcome != Outcome::kTimedOut) state_.counters[pipeline.refusal_counter()].add();
  connection.refuse_next = false;
  replies_.answer_error(connection, error);
}

/// A parked connection has no slots, so its earlier commands have to be answered first.
Gate Submitter::prepare_to_park(Connection& connection) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return Gate::kWait;
  if (const std::optional<Outcome> outcome = obstacle(connection)) {
    refuse(connection, *outcome, 0);
    return Gate::kRefused;
  }
  if (clock_.is_settled()) {
    connection.refuse_next = false;
    state_.counters[ProxyCounter::kCommandsReplicated].add();
    return Gate::kOpen;
  }
  if (wait_or_time_out(connection, false) == Outcome::kWait) return Gate::kWait;
  refuse(connection, Outcome::kTimedOut, 0);
  return Gate::kRefused;
}

/// An error makes the open transaction fail, because its client counts on all or nothing.
Gate Submitter::wait_or_refuse(Connection& connection) {
  const Outcome outcome =
      state_.refuses_commands ? Outcome::kUnready : wait_or_time_out(connection, false);
  if (outcome == Outcome::kWait) return Gate::kWait;
  // INFO answers without a cluster, too.
  if (connection.last_command->id == CommandId::kInfo) return Gate::kOpen;
  refuse(connection, outcome, 0);
  if (connection.transaction.open()) connection.transaction.fail();
  if (connection.last_command->id == CommandId::kWatch) connection.watched.fail();
  if (connection.last_command->id == CommandId::kExec) {
    connection.discard_transaction(memory_.chunks());
  }
  return Gate::kRefused;
}

}  // namespace annulus::proxy
