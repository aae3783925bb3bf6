#include "proxy/dispatch/dispatcher.h"

#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "proxy/connections/logins.h"
#include "proxy/dispatch/unexecuted_command.h"
#include "proxy/features/access/acl_commands.h"
#include "proxy/features/administration/client_commands.h"
#include "proxy/features/administration/config.h"
#include "proxy/features/debugging/client_pause.h"
#include "proxy/features/tracking/tracking.h"
#include "proxy/protocol/commands/reply.h"
#include "services/redis/streams/stream_reads.h"

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kCommandsPerRun = 256;
/// A connection stays on the first thread for this many writes of replies after a blocking command.
constexpr std::uint16_t kFlushesAfterBlocking = 256;
static_assert(kArgumentBytesMax == 16'842'752 && kCommandBytesMax == 33'554'432 &&
              kArgumentsMax == 1'048'576);
constexpr std::string_view kCommandTooLarge =
    "ERR command is too large: an argument has at most 16842752 bytes, a command 33554432 bytes "
    "and 1048576 arguments, and less while the proxy is short of memory; keep a long value in "
    "several keys, and name fewer keys at a time";

}  // namespace

Dispatcher::Dispatcher(ThreadState& state, ConnectionTable& connections, ReplyMemory& memory,
                       ReplyQueue& replies, ClockSync& clock, Submitter& submitter,
                       SettingsSync& settings, ScriptSpreader& scripts, const Features& features,
                       const PerThread<BlockedCommands>& all_blocked)
    : state_(state),
      connections_(connections),
      memory_(memory),
      replies_(replies),
      clock_(clock),
      submitter_(submitter),
      settings_(settings),
      scripts_(scripts),
      features_(features),
      all_blocked_(all_blocked) {}

Progress Dispatcher::run(Connection& connection, std::string_view& input, Nanos now) {
  for (std::uint32_t commands = 0;; ++commands) {
    if (connection.closing) return Progress::kClosing;
    if (commands == kCommandsPerRun) return Progress::kYielded;
    if (connection.parked || (connection.settling && connection.pending > 0))
      return Progress::kPaused;
    connection.settling = false;
    if (!memory_.admits_command(connection)) return Progress::kPaused;
    // Whatever the command turns out to be, it needs a place in the order of replies.
    if (connection.pending > 0 && replies_.free_slot() == kNone) {
      connection.waits_for = WaitsFor::kCluster;
      return Progress::kWaiting;
    }
    std::size_t used = 0;
    switch (connection.parser.next(input, arguments_, used)) {
      case ParseOutcome::kIncomplete:
        input.remove_prefix(used);
        return Progress::kStarved;
      case ParseOutcome::kBroken:
        replies_.answer_error(connection, "ERR " + std::string(connection.parser.error()));
        connections_.close_after_replies(connection, ProxyCounter::kCloseProtocolError);
        break;
      case ParseOutcome::kTooLarge:
        state_.counters[ProxyCounter::kOversizedSkipped].add();
        replies_.reject(connection, kCommandTooLarge);
        break;
      case ParseOutcome::kCommand:
        if (arguments_.size() > 0 && !check_and_execute(connection, now)) {
          return connection.settling || connection.parked ? Progress::kPaused : Progress::kWaiting;
        }
        break;
    }
    input.remove_prefix(used);
    connection.reply_skip = std::exchange(connection.reply_skip_next, false);
  }
}

/// Returns null after it has refused an unknown command.
const CommandInfo* Dispatcher::look_up(Connection& connection) {
  const std::string_view name = arguments_[0];
  const CommandInfo* const command = find_command(name);
  if (command == nullptr || command->has(redis::kInternal)) {
    if (is_http(name)) {
      connections_.abort(connection, ProxyCounter::kCloseHttp);
    } else {
      replies_.reject(connection, unknown_command_error(arguments_.all()));
    }
    return nullptr;
  }
  if (!command->is_container() || arguments_.size() == 1) return command;
  const CommandInfo* const subcommand = find_subcommand(*command, arguments_[1]);
  if (subcommand == nullptr) {
    replies_.reject(connection, unknown_subcommand_error(command->name, arguments_[1]));
  }
  return subcommand;
}

void Dispatcher::reject(Connection& connection, const CommandInfo& command,
                        std::string_view error) {
  state_.statistics.count_rejected(command);
  if (command.id != CommandId::kExec) return replies_.reject(connection, error);
  connection.discard_transaction(memory_.chunks());  // EXEC ends it, whatever is wrong.
  if (error.starts_with("ERR ")) error.remove_prefix(4);
  replies_.reject(connection, "EXECABORT Transaction discarded because of: " + std::string(error));
}

Gate Dispatcher::check_access(Connection& connection, const CommandInfo& command, Nanos now) {
  std::string error;
  const Gate gate = access_.admit(connection, command, arguments_.all(), now, error);
  if (!error.empty()) reject(connection, command, error);
  return gate;
}

/// Only while ThreadState::observers is not 0 can this stop a command.
Gate Dispatcher::check_observed(Connection& connection, const CommandInfo& command, Nanos now) {
  if (connection.is_monitor && (command.has(redis::kReads) || command.has(redis::kWrites))) {
    reject(connection, command, "ERR Replica can't interact with the keyspace");
    return Gate::kRefused;
  }
  return features_.client_pause.holds(connection, command, arguments_.all(), now) ? Gate::kWait
                                                                                  : Gate::kOpen;
}

bool Dispatcher::check_and_execute(Connection& connection, Nanos now) {
  if (connection.is_sentinel) [[unlikely]] {
    sentinel_->execute(connection, arguments_.all(), now);
    return true;
  }
  const CommandInfo* const command = look_up(connection);
  if (command == nullptr) return true;
  connection.last_command = command;
  CommandStatistics& statistics = state_.statistics;
  if (!command->accepts(arguments_.size())) {
    reject(connection, *command, arity_error(command->name));
    return true;
  }
  if (!connection.is_unrestricted || (command->traits & (redis::kAboutUsers | redis::kAdmin)) != 0)
      [[unlikely]] {
    const Gate gate = check_access(connection, *command, now);
    if (gate != Gate::kOpen) return gate == Gate::kRefused;
  }
  if (connection.subscribes() && !connection.resp3 &&
      answer_in_subscriber_mode(connection, *command)) {
    return true;
  }
  const bool is_observed = state_.observers.load(std::memory_order_relaxed) != 0;
  if (is_observed) [[unlikely]] {
    const Gate gate = check_observed(connection, *command, now);
    if (gate != Gate::kOpen) return gate == Gate::kRefused;
  }
  const std::uint32_t pending = connection.pending;
  const std::uint64_t errors = statistics.errors().total();
  const bool is_done = connection.tracker == nullptr ? execute(connection, *command, now)
                                                     : execute_tracked(connection, *command, now);
  if (!is_done) return false;
  if (connection.pending > pending && !replies_.last_slot(connection).done) {
    replies_.last_trace(connection).begin(*command, arguments_.all(), now);
  } else {
    CommandTrace trace;
    trace.begin(*command, arguments_.all(), now);
    record_call(state_, trace, &connection, statistics.errors().total() > errors, now);
  }
  if (is_observed) [[unlikely]] {
    features_.monitors.show(connection, *command, arguments_.all());
  }
  return true;
}

[[gnu::noinline]] bool Dispatcher::execute_tracked(Connection& connection,
                                                   const CommandInfo& command, Nanos now) {
  if (!features_.tracking.admit(connection, command, now)) return false;
  const std::uint32_t pending = connection.pending;
  submitter_.builder().set_lists_reads(connection.tracker->caches_next());
  const bool is_done = execute(connection, command, now);
  submitter_.builder().set_lists_reads(false);
  if (is_done && connection.tracker != nullptr) {
    const bool is_sent = connection.pending > pending && !replies_.last_slot(connection).done;
    features_.tracking.on_executed(connection, command, arguments_.all(), is_sent);
  }
  return is_done;
}

bool Dispatcher::execute(Connection& connection, const CommandInfo& command, Nanos now) {
  if (command.has(redis::kControlsTransaction)) {
    return transactions_.control(connection, command, arguments_.all(), now);
  }
  if (command.id == CommandId::kConfigSet) {
    const std::size_t argument = plan_config_set(state_.shared, arguments_.all()).cluster_argument;
    if (argument != 0) return set_cluster_parameter(connection, command, argument, now);
  }
  if (command.id == CommandId::kReset) return reset(connection);
  if (command.id == CommandId::kQuit) {
    replies_.answer_ok(connection);
    connections_.close_after_replies(connection, ProxyCounter::kCloseQuit);
    return true;
  }
  submitter_.builder().set_client(connection.resp3, connection.user.get());
  submitter_.builder().set_events(state_.events);
  if (state_.eviction.evicts()) submitter_.builder().mark_uses(connection.no_touch);
  if (connection.transaction.open()) {
    if (!transactions_.queue(connection, command, arguments_.all(), now)) return false;
    scripts_.on_command(connection, command, arguments_.all(), now);
    return true;
  }
  return is_replicated(command) || configures_script_budget(command, arguments_.all())
             ? execute_replicated(connection, command, now)
             : execute_local(connection, command, now);
}

bool Dispatcher::execute_replicated(Connection& connection, const CommandInfo& command, Nanos now) {
  const redis::Arguments arguments = arguments_.all();
  RequestBuilder& builder = submitter_.builder();
  builder.set_database(connection.database);
  const std::string_view error = builder.prepare(command, arguments);
  if (builder.request().sets_expiry()) clock_.note_expiry(now);
  if (!error.empty()) {
    replies_.answer_error(connection, error);
    return true;
  }
  if (command.id == CommandId::kService) [[unlikely]] {
    if (builder.request().service_request().block_ms()) return start_blocking(connection, now);
    if (!submitter_.submit_request(connection, now)) return false;
    submitter_.repeater().keep(connection, builder.request(), now);
    return true;
  }
  if ((command.traits & (redis::kBlocking | redis::kAnyKey)) == 0) [[likely]] {
    return submitter_.submit_request(connection, now);
  }
  // BlockedCommands can repeat a command before later ones run, but serves no client that has left,
  // and none while the proxy stops.
  const bool may_be_repeated = redis::may_deliver_too_much(command, arguments) &&
                               !connection.hung_up && !connection.ended && !state_.is_draining;
  const bool may_block = BlockedCommands::may_block(command, arguments);
  if (may_block && moves_to_block(connection)) return false;
  if (may_be_repeated || may_block) return start_blocking(connection, now);
  if (!submitter_.submit_request(connection, now)) return false;
  scripts_.on_command(connection, command, arguments, now);
  return true;
}

bool Dispatcher::execute_local(Connection& connection, const CommandInfo& command, Nanos now) {
  const redis::Arguments arguments = arguments_.all();
  if (command.id == CommandId::kClientReply) {
    choose_replies(connection, arguments[2]);
    return true;
  }
  if (command.id == CommandId::kSubscribe || command.id == CommandId::kUnsubscribe) {
    return change_subscriptions(connection, command, now);
  }
  if (command.id == CommandId::kClientTracking) {
    return features_.tracking.configure(connection, arguments, now);
  }
  if (command.id == CommandId::kAcl) {
    if (SettingsSync::Edit edit = acl_edit(command, arguments)) {
      return change_settings(connection, std::move(edit), now);
    }
  }
  if (command.id == CommandId::kMonitor) return features_.monitors.add(connection);
  if (command.id == CommandId::kUnwatch) connection.watched.clear(memory_.chunks());
  if (reports_keys(command, arguments) || reports_memory(command, arguments) ||
      needs_removals(command, arguments)) {
    return transactions_.report(connection, command, arguments, now);
  }
  replies_.answer(connection, [&](RespWriter& writer) {
    if (command.id == CommandId::kClientKill) {
      kill_clients(connections_, arguments, connection, now, writer);
    } else if (command.id == CommandId::kClientUnblock) {
      unblock_client(connections_, all_blocked_, arguments, now, writer);
    } else {
      features_.local.execute(command, arguments, connection, now, writer);
    }
  });
  return true;
}

/// `argument` names the parameter.
bool Dispatcher::set_cluster_parameter(Connection& connection, const CommandInfo& command,
                                       std::size_t argument, Nanos now) {
  const redis::Arguments all = arguments_.all();
  if (!connection.transaction.open() && equals_ignoring_case(all[argument], kEventsParameter)) {
    return change_settings(connection, events_edit(all[argument + 1]), now);
  }
  if (!connection.transaction.open() && equals_ignoring_case(all[argument], kPolicyParameter)) {
    return change_settings(connection, policy_edit(all[argument + 1]), now);
  }
  const std::array alone{all[0], all[1], all[argument], all[argument + 1]};
  const std::string_view error = connection.transaction.open()
                                     ? kNotInTransaction
                                     : submitter_.builder().prepare(command, alone);
  if (!error.empty()) {
    replies_.reject(connection, error);
    return true;
  }
  if (submitter_.request().shape() == ReplyShape::kOffset && !clock_.mark_entity_clocks(now)) {
    return submitter_.wait_or_refuse(connection) != Gate::kWait;
  }
  return submitter_.submit_request(connection, now);
}

bool Dispatcher::change_settings(Connection& connection, SettingsSync::Edit edit, Nanos now) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return false;
  if (const auto outcome = submitter_.obstacle(connection)) {
    submitter_.refuse(connection, *outcome, 0);
  } else {
    settings_.change_for(connection, std::move(edit), now);
  }
  return true;
}

/// Clients are woken in their order only if they wait on the same thread. Returns true if the
/// connection must first move there, which it does once its replies are sent.
bool Dispatcher::moves_to_block(Connection& connection) {
  if (state_.shared.threads.size() == 1) return false;
  const bool moves = !state_.is_first() && connection.can_move();
  connection.flushes_until_move = state_.is_first() ? kFlushesAfterBlocking : moves ? 1 : 0;
  if (!moves) return false;
  connection.settling = true;
  if (connection.pending == 0) connections_.dirty().push(connection);
  return true;
}

/// The request is prepared.
bool Dispatcher::start_blocking(Connection& connection, Nanos now) {
  const Gate gate = submitter_.prepare_to_park(connection);
  if (gate != Gate::kOpen) return gate == Gate::kRefused;
  const std::uint32_t place = submitter_.request_place();
  if (place == statemachine::PartitionMap::kNowhere) {
    if (submitter_.check_border(connection, now) == Submitter::Outcome::kWait) return false;
    submitter_.refuse(connection, Submitter::Outcome::kUnroutable, 0);
    return true;
  }
  const std::string error = features_.blocked.start(connection, place, submitter_.request(), now);
  if (!error.empty()) replies_.answer_error(connection, error);
  return true;
}

bool Dispatcher::change_subscriptions(Connection& connection, const CommandInfo& command,
                                      Nanos now) {
  const Gate gate = submitter_.prepare_to_park(connection);
  if (gate != Gate::kOpen) return gate == Gate::kRefused;
  ChannelKind kind = command.name.starts_with('p') ? ChannelKind::kPattern : ChannelKind::kChannel;
  if (command.name == "ssubscribe" || command.name == "sunsubscribe") {
    kind = ChannelKind::kShardChannel;
  }
  const auto names = arguments_.all().subspan(1);
  if (command.id == CommandId::kUnsubscribe) {
    features_.subscribers.unsubscribe(connection, kind, names, now);
  } else if (const std::string error =
                 features_.subscribers.subscribe(connection, kind, names, now);
             !error.empty()) {
    replies_.answer_error(connection, error);
  }
  return true;
}

/// In RESP2 a client could not tell other replies from messages. Returns true if the command was
/// answered here.
bool Dispatcher::answer_in_subscriber_mode(Connection& connection, const CommandInfo& command) {
  constexpr std::array kAllowed = {CommandId::kSubscribe, CommandId::kUnsubscribe, CommandId::kQuit,
                                   CommandId::kReset, CommandId::kPing};
  if (std::ranges::find(kAllowed, command.id) == kAllowed.end()) {
    replies_.reject(connection, subscriber_mode_error(command.name));
    return true;
  }
  if (command.id != CommandId::kPing || arguments_.size() > 2) return false;
  replies_.answer(connection,
                  [this](RespWriter& writer) { ping_as_subscriber(arguments_.all(), writer); });
  return true;
}

bool Dispatcher::reset(Connection& connection) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return false;
  features_.subscribers.forget(connection);
  connection.discard_transaction(memory_.chunks());
  features_.tracking.turn_off(connection);
  connection.database = 0;
  connection.keep_unread = false;
  connection.name.clear();
  features_.monitors.forget(connection);
  connection.set_user(nullptr);
  connection.resp3 = connection.stale_reads = connection.no_touch = false;
  connection.reply_off = connection.reply_skip_next = false;
  replies_.answer(connection, [](RespWriter& writer) { writer.simple("RESET"); });
  return true;
}

/// Executes CLIENT REPLY ON, OFF or SKIP.
void Dispatcher::choose_replies(Connection& connection, std::string_view mode) {
  if (equals_ignoring_case(mode, "ON")) {
    connection.reply_off = connection.reply_skip = false;
    replies_.answer_ok(connection);
  } else if (equals_ignoring_case(mode, "OFF")) {
    connection.reply_off = true;
  } else if (equals_ignoring_case(mode, "SKIP")) {
    connection.reply_skip_next = !connection.reply_off;
  } else {
    replies_.answer_error(connection, redis::kSyntaxError);
  }
}

void Dispatcher::render(Connection& connection, Slot& slot,
                        const statemachine::Completion& completion, Nanos now, RespWriter& writer) {
  using statemachine::CommandStatus;
  if (slot.shape == ReplyShape::kWatch) {
    connection.watched.on_answer(memory_.chunks(), completion.status,
                                 statemachine::kv::as_text(completion.reply));
  } else if (slot.shape == ReplyShape::kOffset && completion.status == CommandStatus::kOk) {
    clock_.time().learn_offset(statemachine::kv::decode_integer(completion.reply));
  } else if (slot.shape == ReplyShape::kLimit) {
    submitter_.evictor().on_limit_changed();
  } else if (slot.shape == ReplyShape::kRemovals) {
    if (completion.status != CommandStatus::kOk) return;
    return state_.shared.store_history.note_removals(
        statemachine::kv::decode_as<statemachine::kv::KvRemovals>(completion.reply));
  }
  if (completion.status == CommandStatus::kOtherPartition) [[unlikely]] {
    state_.counters[ProxyCounter::kRefusedAtBorder].add();
  }
  if (is_unexecuted(slot.shape, completion.status)) [[unlikely]] {
    slot.bytes.clear(memory_.chunks());
    return writer.error(refuse_unexecuted(connection.pipeline, completion));
  }
  if (connection.several && completion.status == CommandStatus::kNoSpace &&
      !state_.rules.has_shared_credit()) {
    slot.bytes.clear(memory_.chunks());
    writer.error(
        "OOM a partition is out of memory and has refused its part of the command; the other "
        "partitions may have executed theirs");
  } else if (slot.shape == ReplyShape::kTransaction || slot.shape == ReplyShape::kParts) {
    transactions_.render(connection, slot.shape, slot.bytes, completion, now, writer);
  } else {
    std::span<const std::byte> reply = completion.reply;
    if (const auto refusal = take_refusal(slot.shape, reply)) [[unlikely]] {
      log_refusal(state_, connection, *refusal, true, now);
    }
    render_reply(slot.shape, completion.status, reply, writer);
  }
}

}  // namespace annulus::proxy
