// MULTI, EXEC, DISCARD and WATCH: what a connection queued becomes one atomic command of the
// cluster.
#include <algorithm>
#include <string>

#include "proxy/proxy.h"
#include "proxy/resp/reply.h"
#include "statemachine/services/kv/redis/databases.h"

namespace annulus::proxy {
namespace {

using statemachine::CommandStatus;
using statemachine::Completion;
using statemachine::SubmitOutcome;

std::string too_large() {
  return "the transaction is too large: it has at most " +
         std::to_string(statemachine::kAtomicPartsMax) + " commands, of " +
         std::to_string(statemachine::kBodyBytesMax) +
         " bytes together; of its answers, each number counts 16 bytes and any other 8, and they "
         "have at most " +
         std::to_string(statemachine::kReplyBytesMax) +
         " bytes; it must be smaller while the proxy is short of memory; send several "
         "transactions, or a pipeline without one (redis-py: pipeline(transaction=False))";
}

}  // namespace

/// Executes the proxy's own commands when their transaction is executed.
class Proxy::InTransaction final : public LocalExecutor {
 public:
  InTransaction(Proxy& proxy, Connection& connection, Nanos now)
      : proxy_(proxy), connection_(connection), now_(now) {}
  void execute(std::span<const std::string_view> arguments, RespWriter& writer) override {
    proxy_.local_.execute(*find_command(arguments), arguments, connection_, now_, writer, store_);
  }
  void learn(ReplyShape shape, std::span<const std::byte> reply) override {
    namespace kv = statemachine::kv;
    if (shape == ReplyShape::kKeyCount && reply.size() == sizeof(kv::KvDatabaseCounts)) {
      store_.databases = kv::decode_as<kv::KvDatabaseCounts>(reply);
    } else if (shape == ReplyShape::kKeyCount) {
      store_.keys = kv::decode_integer(reply);
    }
    if (shape == ReplyShape::kStatus) store_.status = kv::decode_as<kv::KvStatus>(reply);
    if (shape == ReplyShape::kScriptUsage) {
      store_.scripts = kv::decode_as<redis::lua::ScriptUsage>(reply);
    }
  }

 private:
  Proxy& proxy_;
  Connection& connection_;
  Nanos now_;
  StoreFacts store_;
};

/// False when the connection must wait.
bool Proxy::queue_command(Connection& connection, const CommandInfo& command, Nanos now) {
  Transaction& transaction = connection.transaction;
  if (command.has(redis::kNotInMulti)) {
    reject(connection, "ERR Command not allowed inside a transaction");
    return true;
  }
  const bool replicated = is_replicated(command);
  request_->set_database(connection.queued_database);
  const std::string_view error =
      replicated ? request_->prepare(command, arguments_->all()) : std::string_view();
  const Gate gate = replicated ? pass_level(connection, request_->level_use(), now)
                               : pass_level_locally(connection, command, now);
  if (gate != Gate::kOpen) return gate == Gate::kRefused;
  if (command.id == CommandId::kSelect) {
    redis::parse_database((*arguments_)[1], connection.queued_database);
  }
  if (!error.empty() && request_->unsupported()) {
    // Redis would execute it, and its client counts on all or nothing.
    reject(connection, error);
    return true;
  }
  bool queued = true;
  if (!transaction.failed()) {
    const auto scratch = std::as_writable_bytes(std::span(scratch_));
    // What a long one holds may be needed for the replies of others.
    const bool room = transaction.body_bytes() <= value_body_bytes_ || !room_is_short();
    queued = room && (!error.empty() ? transaction.add_error(chunks_, error)
                      : replicated   ? transaction.add(chunks_, *request_, scratch)
                                     : queue_local(transaction, command));
    if (replicated && error.empty()) {
      if (request_->sets_expiry()) expiry_set_at_ = now;
      note_value(request_->long_value_bytes());
    }
  }
  if (queued) {
    answer(connection, [](RespWriter& writer) { writer.raw("+QUEUED\r\n"); });
  } else {
    transaction.fail_too_large();
    answer_error(connection, "ERR " + too_large());
  }
  return true;
}

/// A command that the proxy answers itself.
bool Proxy::queue_local(Transaction& transaction, const CommandInfo& command) {
  const auto scratch = std::as_writable_bytes(std::span(scratch_));
  if (LocalCommands::reports_keys(command, arguments_->all())) {
    request_->prepare_key_count();
    if (!transaction.add(chunks_, *request_, scratch)) return false;
  }
  if (LocalCommands::reports_memory(command, arguments_->all())) {
    request_->prepare_status();
    if (!transaction.add(chunks_, *request_, scratch)) return false;
  }
  // After MULTI, the answer could become replicated state.
  if (!transaction.open() && LocalCommands::reports_scripts(command, arguments_->all())) {
    request_->prepare_script_usage();
    if (!transaction.add(chunks_, *request_, scratch)) return false;
  }
  return transaction.add_local(chunks_, arguments_->all());
}

bool Proxy::control_transaction(Connection& connection, const CommandInfo& command, Nanos now) {
  Transaction& transaction = connection.transaction;
  if (command.id == CommandId::kWatch) return watch(connection, now);
  if (command.id == CommandId::kMulti) {
    if (transaction.open()) {
      answer_error(connection, "ERR MULTI calls can not be nested");
    } else {
      transaction.begin();
      connection.queued_database = connection.database;
      answer_ok(connection);
    }
  } else if (!transaction.open()) {
    answer_error(connection, command.id == CommandId::kExec ? "ERR EXEC without MULTI"
                                                            : "ERR DISCARD without MULTI");
  } else if (command.id == CommandId::kDiscard) {
    transaction.clear(chunks_);
    forget_watched(connection);
    answer_ok(connection);
  } else if (transaction.failed()) {
    // Many libraries show the answer to EXEC only.
    const std::string why =
        transaction.too_large() ? "because " + too_large() : "because of previous errors.";
    transaction.clear(chunks_);
    forget_watched(connection);
    answer_error(connection, "EXECABORT Transaction discarded " + why);
  } else {
    return run_transaction(connection, now);
  }
  return true;
}

bool Proxy::run_transaction(Connection& connection, Nanos now) {
  Transaction& transaction = connection.transaction;
  const bool reads = (transaction.flags() & statemachine::kReadOnly) != 0;
  if (!reads && overtakes_read(connection, nullptr)) return false;
  if (!add_watched(connection)) {
    transaction.clear(chunks_);
    answer(connection, [](RespWriter& writer) { writer.null_array(); });
    return true;
  }
  if (!transaction.any_replicated()) {
    ByteChain notes = transaction.take_notes();
    transaction.clear(chunks_);
    const std::span<const char> flat = flatten(notes);
    InTransaction local(*this, connection, now);
    answer(connection, [&](RespWriter& writer) {
      render_transaction(flat, CommandStatus::kOk, {}, local, writer);
    });
    return true;
  }
  const std::uint32_t bytes = transaction.body_bytes();
  const bool any_local = transaction.any_local();
  switch (submit_transaction(connection, transaction, ReplyShape::kTransaction, now)) {
    case SubmitOutcome::kAccepted:
      // What the proxy's own commands change (HELLO, CLIENT SETNAME) changes once the cluster has
      // answered: whatever follows is looked at after that.
      if (any_local) connection.settling = true;
      if (reads) note_read(connection, nullptr);
      counters_[ProxyCounter::kTransactions].add();
      return true;
    case SubmitOutcome::kTooLarge:
      transaction.clear(chunks_);
      answer_too_large(connection, bytes);
      return true;
    case SubmitOutcome::kSessionNotReady:
      transaction.clear(chunks_);
      answer_not_taken(connection);
      return true;
    default:
      return false;
  }
}

/// On kAccepted, `transaction` is empty; otherwise it is as it was.
SubmitOutcome Proxy::submit_transaction(Connection& connection, Transaction& transaction,
                                        ReplyShape shape, Nanos now) {
  std::uint32_t index = kNone;
  std::span<std::byte> body;
  const std::uint32_t place = place_of(statemachine::kSystemService, transaction);
  if (place == statemachine::PartitionMap::kNowhere) {
    transaction.clear(chunks_);
    answer_error(connection, kCrossSlot);
    return SubmitOutcome::kAccepted;
  }
  const Submission what{place,
                        statemachine::kSystemService,
                        transaction.flags(),
                        transaction.body_bytes(),
                        transaction.reply_bytes_likely(),
                        transaction.publish_load()};
  const SubmitOutcome outcome = submit(connection, what, now, index, body);
  if (outcome != SubmitOutcome::kAccepted) return outcome;
  if (index == kNone) {
    transaction.clear(chunks_);
    answer(connection, [&](RespWriter& writer) {
      InTransaction local(*this, connection, now);
      render_transaction({}, CommandStatus::kNoSpace, {}, local, writer);
    });
    return outcome;
  }
  transaction.encode(body);
  if (place == statemachine::PartitionMap::kSeveral) room_.grant_headroom(body);
  slots_[index].shape = shape;
  slots_[index].bytes = transaction.take_notes();
  transaction.clear(chunks_);
  return outcome;
}

/// INFO and CONFIG GET report figures that only the cluster knows. They omit them if it is silent.
bool Proxy::run_info(Connection& connection, const CommandInfo& command, Nanos now) {
  Transaction info;
  const bool fits = queue_local(info, command);
  const SubmitOutcome outcome = fits ? submit_transaction(connection, info, ReplyShape::kParts, now)
                                     : SubmitOutcome::kTooLarge;
  info.clear(chunks_);
  if (outcome == SubmitOutcome::kAccepted) {
    // The reply is written when the cluster answers, and must not show what later commands change.
    connection.settling = true;
    return true;
  }
  if (outcome != SubmitOutcome::kTooLarge && outcome != SubmitOutcome::kSessionNotReady) {
    return false;
  }
  answer(connection, [&](RespWriter& writer) {
    local_.execute(command, arguments_->all(), connection, now, writer);
  });
  return true;
}

/// Takes the notes; valid until the next call.
std::span<const char> Proxy::flatten(ByteChain& notes) {
  notes_.resize(notes.bytes());
  notes.copy_to(notes_.data());
  notes.clear(chunks_);
  return notes_;
}

void Proxy::render(Connection& connection, Slot& slot, const Completion& completion, Nanos now,
                   RespWriter& writer) {
  if (slot.shape == ReplyShape::kWatch) keep_watched(connection, completion);
  if (slot.shape == ReplyShape::kOffset && completion.status == CommandStatus::kOk) {
    time_.set_offset(statemachine::kv::decode_integer(completion.reply));
  }
  if (connection.several && completion.status == CommandStatus::kNoSpace) {
    slot.bytes.clear(chunks_);
    return writer.error(
        "OOM a partition is out of memory and has refused its part of the command; the other "
        "partitions may have executed theirs");
  }
  if (slot.shape != ReplyShape::kTransaction && slot.shape != ReplyShape::kParts) {
    render_reply(slot.shape, completion.status, completion.reply, writer);
    return;
  }
  const std::span<const char> flat = flatten(slot.bytes);
  InTransaction local(*this, connection, now);
  if (slot.shape == ReplyShape::kTransaction) {
    render_transaction(flat, completion.status, completion.reply, local, writer);
  } else {
    const bool known = completion.status == CommandStatus::kOk;
    render_replies(flat, known ? completion.reply : std::span<const std::byte>(), local, writer);
  }
}

}  // namespace annulus::proxy
