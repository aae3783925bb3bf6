// The proxy's commands: what a connection sent becomes a reply of the proxy's own or a command of
// the cluster.
#include <algorithm>
#include <string>
#include <utility>

#include "proxy/proxy.h"
#include "proxy/resp/reply.h"
#include "statemachine/services/kv/redis/streams/stream_reads.h"

namespace annulus::proxy {
namespace {

using statemachine::PartitionMap;
using statemachine::SubmitOutcome;

constexpr std::uint32_t kCommandsPerServe = 256;
static_assert(kArgumentBytesMax == 16'842'752 && kCommandBytesMax == 33'554'432 &&
                  kArgumentsMax == 1'048'576,
              "an error below names them");

}  // namespace

Proxy::Progress Proxy::run(Connection& connection, std::string_view input, std::size_t& consumed,
                           Nanos now) {
  for (std::uint32_t commands = 0;; ++commands) {
    if (connection.closing) return Progress::kClosing;
    if (commands == kCommandsPerServe) return Progress::kQuantum;
    if (!may_take_command(connection)) return Progress::kPaused;
    // Whatever the command turns out to be, it then has a place in the order of replies.
    if (connection.pending > 0 && slots_free_ == kNone) {
      connection.wants_long = false;
      return Progress::kWaiting;
    }
    std::size_t used = 0;
    const ParseOutcome outcome = connection.parser.next(input, *arguments_, used);
    switch (outcome) {
      case ParseOutcome::kIncomplete:
        consumed += used;
        return Progress::kStarved;
      case ParseOutcome::kBroken:
        answer_error(connection, "ERR " + std::string(connection.parser.error()));
        close_after_replies(connection, ProxyCounter::kCloseProtocolError);
        break;
      case ParseOutcome::kTooLarge:
        counters_[ProxyCounter::kOversizedSkipped].add();
        reject(connection,
               "ERR command is too large: an argument has at most 16842752 bytes, a command "
               "33554432 bytes and 1048576 arguments, and less while the proxy is short of memory; "
               "keep a long value in several keys, and name fewer keys at a time");
        break;
      case ParseOutcome::kCommand:
        if (arguments_->size() > 0 && !execute(connection, now)) {
          return connection.settling || connection.parked ? Progress::kPaused : Progress::kWaiting;
        }
        break;
    }
    consumed += used;
    input.remove_prefix(used);
    connection.reply_skip = std::exchange(connection.reply_skip_next, false);
  }
}

/// An error before a command was even queued: it also spoils the transaction it was meant for.
void Proxy::reject(Connection& connection, std::string_view error) {
  answer_error(connection, error);
  if (connection.transaction.open()) connection.transaction.fail();
}

void Proxy::reject_arity(Connection& connection, const CommandInfo& command) {
  const std::string error =
      "wrong number of arguments for '" + std::string(command.name) + "' command";
  if (command.id != CommandId::kExec) {
    reject(connection, "ERR " + error);
    return;
  }
  connection.transaction.clear(chunks_);  // an EXEC ends the transaction, whatever is wrong with it
  forget_watched(connection);
  answer_error(connection, "EXECABORT Transaction discarded because of: " + error);
}

void Proxy::reject_unknown(Connection& connection, const CommandInfo* container) {
  const auto until_zero = [](std::string_view text) { return text.substr(0, text.find('\0')); };
  std::string text;
  if (container != nullptr) {
    text = "ERR unknown subcommand '";
    text += until_zero((*arguments_)[1]).substr(0, 128);
    text += "'. Try ";
    for (char c : container->name) text += static_cast<char>(c - 'a' + 'A');
    text += " HELP.";
    reject(connection, text);
    return;
  }
  text = "ERR unknown command '";
  text += until_zero((*arguments_)[0]).substr(0, 128);
  text += "', with args beginning with: ";
  std::size_t shown = 0;
  for (std::uint32_t i = 1; i < arguments_->size() && shown < 128; ++i) {
    const std::string_view argument = until_zero((*arguments_)[i]).substr(0, 128 - shown);
    text += "'";
    text += argument;
    text += "' ";
    shown += argument.size() + 3;
  }
  reject(connection, text);
}

/// False when the connection must wait; the command is then looked at again.
bool Proxy::execute(Connection& connection, Nanos now) {
  const std::string_view name = (*arguments_)[0];
  const CommandInfo* command = find_command(name);
  if (command == nullptr || command->has(redis::kInternal)) {
    // Any web page can make a browser post to this port, with commands as the lines of the body.
    if (equals_ignoring_case(name, "POST") || equals_ignoring_case(name, "Host:")) {
      abort(connection, ProxyCounter::kCloseHttp);
    } else {
      reject_unknown(connection, nullptr);
    }
    return true;
  }
  if (command->is_container() && arguments_->size() > 1) {
    const CommandInfo* subcommand = find_subcommand(*command, (*arguments_)[1]);
    if (subcommand == nullptr) {
      reject_unknown(connection, command);
      return true;
    }
    command = subcommand;
  }
  connection.last_command = command;
  if (!command->accepts(arguments_->size())) {
    local_.server().statistics().count_rejected(*command);
    reject_arity(connection, *command);
    return true;
  }
  if (!options_.password.empty() && !connection.logged_in && !command->has(redis::kNoAuth)) {
    local_.server().statistics().count_rejected(*command);
    reject(connection, "NOAUTH Authentication required.");
    return true;
  }
  if (connection.subscribes() && !connection.resp3 &&
      answer_in_subscriber_mode(connection, *command)) {
    return true;
  }
  return execute_recorded(connection, *command, now);
}

bool Proxy::execute_known(Connection& connection, const CommandInfo& command, Nanos now) {
  if (command.has(redis::kControlsTransaction)) {
    return control_transaction(connection, command, now);
  }
  if (command.id == CommandId::kConfigSet) {
    const std::size_t argument = local_.plan_config_set(arguments_->all()).cluster_argument;
    if (argument != 0) return set_cluster_parameter(connection, command, argument, now);
  }
  if (command.id == CommandId::kReset) return reset(connection);
  if (command.id == CommandId::kQuit) {
    answer_ok(connection);
    close_after_replies(connection, ProxyCounter::kCloseQuit);
    return true;
  }
  request_->set_resp3(connection.resp3);
  if (connection.transaction.open()) return queue_command(connection, command, now);
  if (!is_replicated(command) && !configures_script_budget(command, arguments_->all())) {
    return execute_local(connection, command, now);
  }
  request_->set_database(connection.database);
  const std::string_view error = request_->prepare(command, arguments_->all());
  if (const Gate gate = pass_level(connection, request_->level_use(), now); gate != Gate::kOpen) {
    return gate == Gate::kRefused;
  }
  if (request_->sets_expiry()) expiry_set_at_ = now;
  if (!error.empty()) {
    answer_error(connection, error);
    return true;
  }
  // BlockedCommands can repeat a command before later ones run, but serves no client that has left.
  const bool may_be_repeated = redis::may_deliver_too_much(command, arguments_->all()) &&
                               !connection.hung_up && !connection.ended;
  if (may_be_repeated || BlockedCommands::may_block(command, arguments_->all())) {
    return start_blocking(connection, now);
  }
  const bool reads = (request_->flags() & statemachine::kReadOnly) != 0;
  if (!reads && overtakes_read(connection, &command)) return false;
  if (!submit_request(connection, now)) return false;
  if (reads) note_read(connection, &command);
  return true;
}

namespace {

/// Whether the row of a command names all the keys that it touches. It may be null.
bool names_its_keys(const CommandInfo* command, redis::Arguments arguments) {
  return command != nullptr && !command->may_touch_any_key(arguments) &&
         (command->keys.first != 0 || command->find_keys != nullptr);
}

}  // namespace

/// Whether what is to write a key has to wait for an earlier read: see ReadMarks. `command`: null
/// if it may touch any key.
bool Proxy::overtakes_read(Connection& connection, const CommandInfo* command) {
  if (connection.pending == 0) connection.reads.clear();
  if (!connection.reads.any()) return false;
  if (names_its_keys(command, arguments_->all())) {
    bool is_read = false;
    redis::for_each_key(*command, arguments_->all(), [&](const redis::Key& key) {
      is_read = is_read || connection.reads.has(key.name);
    });
    if (!is_read) return false;
  }
  connection.settling = true;
  return true;
}

void Proxy::note_read(Connection& connection, const CommandInfo* command) {
  if (connection.pending == 1) connection.reads.clear();  // this is the only one
  if (!names_its_keys(command, arguments_->all())) return connection.reads.add_all();
  redis::for_each_key(*command, arguments_->all(),
                      [&](const redis::Key& key) { connection.reads.add(key.name); });
}

bool Proxy::execute_local(Connection& connection, const CommandInfo& command, Nanos now) {
  if (const Gate gate = pass_level_locally(connection, command, now); gate != Gate::kOpen) {
    return gate == Gate::kRefused;
  }
  if (command.id == CommandId::kClientReply) {
    choose_replies(connection, (*arguments_)[2]);
    return true;
  }
  if (command.id == CommandId::kClientKill) {
    kill_clients(connection);
    return true;
  }
  if (command.id == CommandId::kSubscribe || command.id == CommandId::kUnsubscribe) {
    return change_subscriptions(connection, command, now);
  }
  if (command.id == CommandId::kClientUnblock) {
    unblock_client(connection);
    return true;
  }
  if (command.id == CommandId::kUnwatch) forget_watched(connection);
  if (LocalCommands::reports_keys(command, arguments_->all()) ||
      LocalCommands::reports_memory(command, arguments_->all())) {
    return run_info(connection, command, now);
  }
  answer(connection, [&](RespWriter& writer) {
    local_.execute(command, arguments_->all(), connection, now, writer);
  });
  return true;
}

/// CLIENT REPLY ON, OFF or SKIP.
void Proxy::choose_replies(Connection& connection, std::string_view mode) {
  if (equals_ignoring_case(mode, "ON")) {
    connection.reply_off = false;
    connection.reply_skip = false;
    answer_ok(connection);
  } else if (equals_ignoring_case(mode, "OFF")) {
    connection.reply_off = true;
  } else if (equals_ignoring_case(mode, "SKIP")) {
    connection.reply_skip_next = !connection.reply_off;
  } else {
    answer_error(connection, "ERR syntax error");
  }
}

/// Where a request or a transaction belongs, if the cluster's state is divided.
template <typename Commands>
std::uint32_t Proxy::place_of(std::uint8_t service, const Commands& commands) {
  if (client_.map() == nullptr) return 0;
  placed_.resize(commands.body_bytes());
  commands.encode(placed_);
  return client_.map()->place(service, placed_);
}
template std::uint32_t Proxy::place_of(std::uint8_t, const Transaction&);

bool Proxy::submit_request(Connection& connection, Nanos now) {
  std::uint32_t index = kNone;
  std::span<std::byte> body;
  const std::uint32_t bytes = request_->body_bytes();
  const bool stale = connection.stale_reads && request_->flags() == statemachine::kReadOnly;
  const std::uint32_t place = place_of(request_->service(), *request_);
  if (place == PartitionMap::kNowhere) {
    answer_error(connection, kCrossSlot);
    return true;
  }
  const Submission what{place,
                        request_->service(),
                        stale ? statemachine::kStaleRead : request_->flags(),
                        bytes,
                        request_->reply_bytes_likely(),
                        request_->publish_load()};
  switch (submit(connection, what, now, index, body)) {
    case SubmitOutcome::kAccepted:
      if (index == kNone) {
        answer_error(connection, error_text(statemachine::CommandStatus::kNoSpace));
        return true;
      }
      request_->encode(body);
      if (place == PartitionMap::kSeveral) room_.grant_headroom(body);
      slots_[index].shape = request_->shape();
      note_value(request_->long_value_bytes());
      return true;
    case SubmitOutcome::kTooLarge:
      answer_too_large(connection, bytes);
      return true;
    case SubmitOutcome::kSessionNotReady:  // refused for good
      answer_not_taken(connection);
      return true;
    default:
      return false;
  }
}

/// kSessionNotReady: the cluster had its time; the connection is to be told so. kAccepted with
/// `index` kNone: the command was not sent, because a partition has no memory for it.
SubmitOutcome Proxy::submit(Connection& connection, const Submission& what, Nanos now,
                            std::uint32_t& index, std::span<std::byte>& body) {
  if (what.service == options_.services.kv || what.service == statemachine::kSystemService) {
    // A read that may be stale does not wait until the time is told.
    const bool stale = what.flags == statemachine::kStaleRead;
    if (!stale && !time_is_settled()) {
      connection.wants_long = false;
      return wait_or_refuse(connection);
    }
    tell_time(connection.pending != 0 ? &connection.session : nullptr, what.place,
              stale ? options_.clients_max : connection.index, now);
  }
  const bool in_pieces = what.body_bytes > value_body_bytes_;
  connection.wants_long = in_pieces;
  if (in_pieces && connection.pending != 0) {  // they are in another session
    connection.settling = true;
    return SubmitOutcome::kBusy;
  }
  // What concerns several partitions and what concerns one could overtake each other.
  const bool several = what.place == PartitionMap::kSeveral;
  if (connection.pending != 0 && several != connection.several) {
    connection.settling = true;
    return SubmitOutcome::kBusy;
  }
  const bool may_publish = what.publish_load.bytes != 0;
  if (may_publish && !publishers_.admit(connection, what.place, now)) {
    counters_[ProxyCounter::kPausedPublishers].add();
    return SubmitOutcome::kBusy;
  }
  if (several) {
    const PartitionBudget::Verdict verdict = room_.judge(what.service, placed_, now);
    if (verdict == PartitionBudget::Verdict::kRefuse) return SubmitOutcome::kAccepted;
    if (verdict == PartitionBudget::Verdict::kWait) return wait_or_refuse(connection);
  }
  index = take_slot(connection);
  if (index == kNone) return SubmitOutcome::kBusy;
  SubmitOutcome outcome = SubmitOutcome::kBusy;
  Sessions& sessions = in_pieces ? long_sessions_ : sessions_;
  const bool chosen = connection.pending != 0;
  const std::size_t choices = chosen ? 1 : sessions.handles.size();
  for (std::size_t tried = 0; tried < choices; ++tried) {
    if (!chosen) connection.session = sessions.handles[sessions.next];
    outcome =
        client_.submit(what.place, connection.session, what.service, what.flags, what.body_bytes,
                       index, now, body, options_.deadline, connection.index);
    if (outcome == SubmitOutcome::kAccepted) {
      connection.several = several;
      slots_[index].reply_units = long_reply_units(connection, what.reply_bytes_likely);
      append_slot(connection, index);
      if (may_publish) publishers_.on_submitted(index, what.place, what.publish_load);
      counters_[ProxyCounter::kCommandsReplicated].add();
      connection.refuse_next = false;
      // Its next commands, in other sessions, would overtake the pieces.
      if (in_pieces) connection.settling = true;
      return outcome;
    }
    if (chosen || outcome == SubmitOutcome::kBusy || outcome == SubmitOutcome::kTooLarge) break;
    sessions.next = sessions.next + 1 == sessions.handles.size() ? 0 : sessions.next + 1;
  }
  give_back(index);
  return outcome == SubmitOutcome::kTooLarge ? outcome : wait_or_refuse(connection);
}

/// For a command that cannot be sent now.
SubmitOutcome Proxy::wait_or_refuse(Connection& connection) {
  if (!connection.refuse_next && !cluster_silent_) return SubmitOutcome::kBusy;
  // Only one connection waits its full time; the others are told at once, until something answers.
  connection.refuse_next = false;
  cluster_silent_ = cluster_silent_ || !connection.wants_long;
  counters_[ProxyCounter::kNotAcceptedInTime].add();
  return SubmitOutcome::kSessionNotReady;
}

}  // namespace annulus::proxy
