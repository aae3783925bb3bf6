#include "proxy/features/transactions/transaction_commands.h"

#include <string>

#include "proxy/connections/logins.h"
#include "proxy/connections/tracker.h"
#include "proxy/protocol/commands/reply.h"
#include "services/redis/databases.h"

namespace annulus::proxy {
namespace {

using Outcome = Submitter::Outcome;

bool was_not_taken(Outcome outcome) {
  return outcome == Outcome::kTooLarge || outcome == Outcome::kTimedOut ||
         outcome == Outcome::kUnready || outcome == Outcome::kGroupDown ||
         outcome == Outcome::kOverloaded || outcome == Outcome::kBehindRefusal;
}

std::string too_large() {
  return "the transaction is too large: it has at most " +
         std::to_string(statemachine::kAtomicPartsMax) + " commands, of " +
         std::to_string(statemachine::kBodyBytesMax) +
         " bytes together; of its answers, each number counts 16 bytes and any other 8, and they "
         "have at most " +
         std::to_string(statemachine::kReplyBytesMax) + " bytes; at most " +
         std::to_string(Transaction::kSlowLocalsMax) +
         " of its commands may be about the server, such as INFO; it must be smaller while the "
         "proxy is short of memory; send several "
         "transactions, or a pipeline without one (redis-py: pipeline(transaction=False))";
}

std::string explain_failure(Transaction::Failure failure) {
  if (failure == Transaction::Failure::kTooLarge) return "because " + too_large();
  return failure == Transaction::Failure::kPermissionsChanged
             ? "because of: NOPERM the permissions of this user have changed since MULTI"
             : "because of previous errors.";
}

std::string_view objection_to_fence(const Connection& connection) {
  if (connection.transaction.any_replicated() || !connection.watched.empty()) {
    return "ERR IMPORT.FENCE must be the first command of a transaction without WATCH";
  }
  return {};
}

/// Executes the proxy's own commands when their transaction is answered.
class QueuedCommands final : public LocalExecutor {
 public:
  QueuedCommands(ThreadState& state, LocalCommands& local, Connection& connection, Nanos now)
      : state_(state), local_(local), connection_(connection), now_(now) {}
  void execute(redis::Arguments arguments, RespWriter& writer) override {
    local_.execute(*find_command(arguments), arguments, connection_, now_, writer, store_);
  }
  void learn(ReplyShape shape, std::span<const std::byte> reply) override {
    namespace kv = statemachine::kv;
    if (shape == ReplyShape::kKeyCount)
      store_.databases = kv::decode_as<kv::KvDatabaseCounts>(reply);
    if (shape == ReplyShape::kStatus) store_.status = kv::decode_as<kv::KvStatus>(reply);
    if (shape == ReplyShape::kScriptUsage) {
      store_.scripts = kv::decode_as<redis::lua::ScriptUsage>(reply);
    }
  }
  void take_read_keys(std::span<const std::byte>& reply) override {
    if (connection_.tracker != nullptr) connection_.tracker->reply_keys.take_note(reply);
  }
  void on_reply(std::uint32_t lookups, ReplyShape shape, statemachine::CommandStatus status,
                std::span<const std::byte> reply) override {
    state_.statistics.hit_counts().add(lookups, shape, status, reply);
  }
  void on_refusal(const acl::Refusal& refusal) override {
    log_refusal(state_, connection_, refusal, true, now_);
  }

 private:
  ThreadState& state_;
  LocalCommands& local_;
  Connection& connection_;
  Nanos now_;
  StoreFacts store_;
};

}  // namespace

bool TransactionCommands::control(Connection& connection, const CommandInfo& command,
                                  redis::Arguments arguments, Nanos now) {
  Transaction& transaction = connection.transaction;
  if (command.id == CommandId::kWatch) return watch(connection, arguments, now);
  if (command.id == CommandId::kMulti && transaction.open()) {
    replies_.answer_error(connection, "ERR MULTI calls can not be nested");
  } else if (command.id == CommandId::kMulti) {
    transaction.begin();
    connection.queued_database = connection.database;
    replies_.answer_ok(connection);
  } else if (!transaction.open()) {
    replies_.answer_error(connection, command.id == CommandId::kExec ? "ERR EXEC without MULTI"
                                                                     : "ERR DISCARD without MULTI");
  } else if (command.id == CommandId::kDiscard) {
    connection.discard_transaction(chunks_);
    replies_.answer_ok(connection);
  } else if (transaction.failed()) {
    // Many libraries show only the reply to EXEC.
    const std::string why = explain_failure(transaction.failure());
    connection.discard_transaction(chunks_);
    replies_.answer_error(connection, "EXECABORT Transaction discarded " + why);
  } else {
    return exec(connection, now);
  }
  return true;
}

bool TransactionCommands::watch(Connection& connection, redis::Arguments arguments, Nanos now) {
  if (connection.transaction.open()) {
    replies_.answer_error(connection, "ERR WATCH inside MULTI is not allowed");
    return true;
  }
  builder_.set_database(connection.database);
  const std::string_view error = builder_.prepare_watch(arguments);
  const auto keys = static_cast<std::uint32_t>(arguments.size() - 1);
  if (!error.empty() || !connection.watched.has_room_for(keys)) {
    replies_.answer_error(
        connection,
        error.empty() ? "ERR too many watched keys: a connection may watch at most 65535" : error);
    connection.watched.fail();
    return true;
  }
  if (!submitter_.submit_request(connection, now)) return false;
  connection.watched.expect(keys);
  connection.settling = true;  // The next command may be the EXEC that needs the answer.
  return true;
}

bool TransactionCommands::queue(Connection& connection, const CommandInfo& command,
                                redis::Arguments arguments, Nanos now) {
  Transaction& transaction = connection.transaction;
  if (command.has(redis::kNotInMulti)) {
    replies_.reject(connection, kNotInTransaction);
    return true;
  }
  if (command.id == CommandId::kFence) {
    if (const std::string_view why = objection_to_fence(connection); !why.empty()) {
      replies_.reject(connection, why);
      return true;
    }
    transaction.expect_fence();
  }
  const bool replicated = is_replicated(command);
  builder_.set_database(connection.queued_database);
  const std::string_view error = replicated ? builder_.prepare(command, arguments) : "";
  if (command.id == CommandId::kSelect)
    redis::parse_database(arguments[1], connection.queued_database);
  if (!error.empty() && builder_.unsupported()) {
    // Redis would execute it, and its client counts on all or nothing.
    replies_.reject(connection, error);
    return true;
  }
  bool queued = true;
  if (!transaction.failed()) {
    // The memory of a long transaction may be needed for the replies of others.
    const bool room = !submitter_.is_long(transaction.body_bytes()) || !memory_.is_short();
    queued = room && (!error.empty() ? transaction.add_error(chunks_, error)
                      : replicated   ? add_request(transaction)
                                     : add_local(transaction, command, arguments));
    submitter_.overload_gate().add_kind(transaction, connection, arguments);
    if (replicated && error.empty()) {
      if (builder_.request().sets_expiry()) clock_.note_expiry(now);
      memory_.note_value(builder_.request().long_value_bytes());
    }
  }
  if (queued) {
    replies_.answer(connection, [](RespWriter& writer) { writer.raw("+QUEUED\r\n"); });
  } else {
    transaction.fail(Transaction::Failure::kTooLarge);
    replies_.answer_error(connection, "ERR " + too_large());
  }
  return true;
}

/// Adds a command that the proxy answers itself, after the requests for what it reports.
bool TransactionCommands::add_local(Transaction& transaction, const CommandInfo& command,
                                    redis::Arguments arguments) {
  if (!command.has(redis::kFast) && !transaction.count_slow_local()) return false;
  // Any request makes the command wait for the answer to Submitter::ask_for_removals(). A replica
  // that loads answers the count of keys at once.
  const bool needs_status = reports_memory(command, arguments);
  if (reports_keys(command, arguments) ||
      (!needs_status && !transaction.open() && needs_removals(command, arguments))) {
    builder_.prepare_key_count();
    if (!add_request(transaction)) return false;
  }
  if (needs_status) {
    builder_.prepare_status();
    if (!add_request(transaction)) return false;
  }
  // After MULTI, the answer could become replicated state.
  if (!transaction.open() && reports_scripts(command, arguments)) {
    builder_.prepare_script_usage();
    if (!add_request(transaction)) return false;
  }
  return transaction.add_local(chunks_, arguments);
}

bool TransactionCommands::exec(Connection& connection, Nanos now) {
  Transaction& transaction = connection.transaction;

  if (!connection.watched.move_to(transaction, chunks_, state_.options.services.kv)) {
    transaction.clear(chunks_);
    replies_.answer(connection, [](RespWriter& writer) { writer.null_array(); });
    return true;
  }
  if (!transaction.any_replicated()) {
    ByteChain notes = transaction.take_notes();
    transaction.clear(chunks_);
    replies_.answer(connection, [&](RespWriter& writer) {
      render(connection, ReplyShape::kTransaction, notes,
             {.status = statemachine::CommandStatus::kOk}, now, writer);
    });
    return true;
  }
  const std::uint32_t bytes = transaction.body_bytes();
  const bool any_local = transaction.any_local();
  const Outcome outcome =
      submitter_.submit_transaction(connection, transaction, ReplyShape::kTransaction, now);
  if (outcome == Outcome::kWait) return false;
  transaction.clear(chunks_);
  if (outcome != Outcome::kSent) refuse(connection, outcome, bytes, now);
  if (was_not_taken(outcome)) return true;
  // HELLO and CLIENT SETNAME take effect when the cluster has answered, so later commands wait.
  if (any_local) connection.settling = true;
  state_.counters[ProxyCounter::kTransactions].add();
  return true;
}

void TransactionCommands::refuse(Connection& connection, Outcome outcome, std::uint32_t body_bytes,
                                 Nanos now) {
  if (outcome != Outcome::kNoSpace) return submitter_.refuse(connection, outcome, body_bytes);
  QueuedCommands queued(state_, local_, connection, now);
  replies_.answer(connection, [&](RespWriter& writer) {
    render_transaction({}, statemachine::CommandStatus::kNoSpace, {}, queued, writer);
  });
}

bool TransactionCommands::report(Connection& connection, const CommandInfo& command,
                                 redis::Arguments arguments, Nanos now) {
  if (needs_removals(command, arguments)) {
    const std::uint32_t pending = connection.pending;
    if (!submitter_.ask_for_removals(connection, now)) return false;
    // Tracking holds back the answers behind this question, so it must see the question too.
    if (connection.pending > pending && connection.tracker != nullptr) {
      tracking_.on_executed(connection, *connection.last_command, {}, true);
    }
  }
  Transaction parts;
  submitter_.overload_gate().add_kind(parts, connection, arguments);
  const Outcome outcome =
      add_local(parts, command, arguments)
          ? submitter_.submit_transaction(connection, parts, ReplyShape::kParts, now)
          : Outcome::kTooLarge;
  parts.clear(chunks_);
  if (outcome == Outcome::kWait) return false;
  if (was_not_taken(outcome)) {
    replies_.answer(connection, [&](RespWriter& writer) {
      local_.execute(command, arguments, connection, now, writer);
    });
    return true;
  }
  if (outcome != Outcome::kSent) refuse(connection, outcome, 0, now);
  // The reply is written when the cluster answers, and must not show what later commands change.
  connection.settling = true;
  return true;
}

void TransactionCommands::render(Connection& connection, ReplyShape shape, ByteChain& notes,
                                 const statemachine::Completion& completion, Nanos now,
                                 RespWriter& writer) {
  notes_.resize(notes.bytes());
  notes.copy_to(notes_.data());
  notes.clear(chunks_);
  QueuedCommands queued(state_, local_, connection, now);
  if (shape == ReplyShape::kTransaction) {
    return render_transaction(notes_, completion.status, completion.reply, queued, writer);
  }
  const bool is_ok = completion.status == statemachine::CommandStatus::kOk;
  render_replies(notes_, is_ok ? completion.reply : std::span<const std::byte>(), queued, writer);
}

}  // namespace annulus::proxy
