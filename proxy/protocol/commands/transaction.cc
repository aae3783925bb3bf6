#include "proxy/protocol/commands/transaction.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>
#include <vector>

#include "proxy/protocol/commands/reply.h"
#include "statemachine/batch/enforced_settings.h"
#include "statemachine/batch/over_budget.h"
#include "statemachine/border_refusal.h"
#include "statemachine/conditional_group.h"

namespace annulus::proxy {
namespace {

using statemachine::CommandStatus;

using statemachine::AtomicHead;
using statemachine::AtomicPart;
using statemachine::ReplyEntry;

/// How one queued command is answered; after a local one's note, its arguments: length and bytes.
struct Note {
  std::uint32_t arguments() const { return local != 0 ? count.get() : 0; }

  std::uint8_t local;
  std::uint8_t shape;
  u16le replies;  // parts of the atomic command that it stands for
  u16le count;    // of a local command's arguments, or of a replicated one's lookups
};

/// No command has this name. In a local note, the text of an error follows it.
constexpr std::string_view kErrorName = "-";

constexpr std::string_view kTransactionBudgetText =
    "its scripts share the budget of one script, and its other commands may do the work of "
    "100000000 instructions and overwrite 64 MiB; send several transactions, or a pipeline without "
    "one (redis-py: pipeline(transaction=False)), or raise the scripts' budget with SCRIPT BUDGET";

/// Each group of replicas has its own budget, and does not know whether the others have skipped.
constexpr std::string_view kSkippedCommandText =
    "ERR not executed: the earlier commands of the transaction, which stay in effect, have used up "
    "its budget; below feature level 8, a command that spans groups of replicas, such as MSET, may "
    "have taken effect in the other groups; send it again";

/// Client libraries look for the words of Redis at its beginning.
constexpr std::string_view kAcrossGroupsText =
    "CROSSSLOT Keys in request don't hash to the same slot: nothing was changed, because a "
    "transaction that writes in several groups may have only commands on single items, and no "
    "ranges, whole collections, stored results or scripts; give its keys the same {tag}, keep them "
    "together with `annulus cluster tags add`, or send a pipeline without a transaction (redis-py: "
    "pipeline(transaction=False))";

std::string_view view_of(const void* from, std::size_t bytes) {
  return {static_cast<const char*>(from), bytes};
}

bool answered(const Note& note) {
  const auto shape = static_cast<ReplyShape>(note.shape);
  return shape != ReplyShape::kKeyCount && shape != ReplyShape::kStatus &&
         shape != ReplyShape::kScriptUsage && shape != ReplyShape::kCondition;
}

/// Walks bytes that this file wrote.
class Cursor {
 public:
  explicit Cursor(std::span<const char> bytes) : rest_(bytes.data(), bytes.size()) {}
  bool done() const { return rest_.empty(); }
  std::string_view take(std::size_t bytes) {
    CHECK(bytes <= rest_.size());
    const std::string_view taken = rest_.substr(0, bytes);
    rest_.remove_prefix(bytes);
    return taken;
  }
  template <typename T>
  T take() {
    T value;
    std::memcpy(&value, take(sizeof(T)).data(), sizeof(T));
    return value;
  }

 private:
  std::string_view rest_;
};

/// Takes the next `count` replies as one, with the status of the first that failed and the bytes of
/// the last. Returns false if there are fewer.
bool next_replies(std::span<const std::byte>& rest, std::uint32_t count, CommandStatus& status,
                  std::span<const std::byte>& reply) {
  status = CommandStatus::kOk;
  for (std::uint32_t i = 0; i < count; ++i) {
    ReplyEntry entry;
    if (rest.size() < sizeof(entry)) return false;
    std::memcpy(&entry, rest.data(), sizeof(entry));
    rest = rest.subspan(sizeof(entry));
    if (rest.size() < entry.bytes) return false;
    if (status == CommandStatus::kOk) status = static_cast<CommandStatus>(entry.status);
    reply = rest.first(entry.bytes);
    rest = rest.subspan(std::min<std::size_t>(rest.size(), statemachine::padded(entry.bytes)));
  }
  return true;
}

std::uint32_t count_notes(std::span<const char> flat) {
  std::uint32_t count = 0;
  for (Cursor notes(flat); !notes.done();) {
    const Note note = notes.take<Note>();
    count += answered(note) ? 1 : 0;
    for (std::uint32_t i = 0; i < note.arguments(); ++i) notes.take(notes.take<u32le>());
  }
  return count;
}

}  // namespace

bool Transaction::add(ChunkPool& pool, const Request& request, std::span<std::byte> scratch,
                      std::uint32_t body_bytes_max) {
  const std::uint32_t bytes = request.body_bytes();
  // An atomic command does not nest: the parts of one become parts of this.
  const bool compound = request.service() == statemachine::kSystemService;
  const std::uint32_t padding = statemachine::padded(bytes) - bytes;
  const std::uint64_t total =
      std::uint64_t{body_bytes()} + bytes + padding + (compound ? 0 : sizeof(AtomicPart));
  if (total > body_bytes_max) return false;
  std::unique_ptr<std::byte[]> long_scratch;
  if (bytes > scratch.size()) {
    long_scratch = std::make_unique_for_overwrite<std::byte[]>(bytes);
    scratch = {long_scratch.get(), bytes};
  }
  if (notes_.bytes() + sizeof(Note) > kNotesBytesMax) return false;
  request.encode(scratch.first(bytes));
  Note note{};
  note.shape = static_cast<std::uint8_t>(request.shape());
  note.count = static_cast<std::uint16_t>(request.lookups());
  note.replies = static_cast<std::uint16_t>(
      compound ? reinterpret_cast<const AtomicHead*>(scratch.data())->count.get() : 1);
  const ReplyShape shape = request.shape();
  const bool number = shape == native_shape(redis::NativeShape::kInteger) ||
                      shape == native_shape(redis::NativeShape::kIncrement);
  const std::uint32_t least = reply_bytes_least_ +
                              note.replies * static_cast<std::uint32_t>(sizeof(ReplyEntry)) +
                              (number ? 8 : 0);
  if (least > statemachine::kReplyBytesMax) return false;  // it would be executed without answers
  if (replicated_ + note.replies > statemachine::kAtomicPartsMax) return false;
  reply_bytes_least_ = least;
  bool fits = true;
  if (compound) {
    fits = entries_.append(
        pool, view_of(scratch.data() + sizeof(AtomicHead), bytes - sizeof(AtomicHead)));
  } else {
    AtomicPart part{};
    part.service = request.service();
    part.bytes = bytes;
    fits = entries_.append(pool, view_of(&part, sizeof(part))) &&
           entries_.append(pool, view_of(scratch.data(), bytes));
  }
  constexpr char kZeros[8] = {};
  count_ += answered(note) ? 1 : 0;
  replicated_ += note.replies;
  reply_bytes_likely_ =
      std::min(reply_bytes_likely_ + request.reply_bytes_likely(), statemachine::kReplyBytesMax);
  const PublishLoad load = request.publish_load();
  publish_load_.bytes += load.bytes;
  publish_load_.scripts += load.scripts;
  counts_keys_ |= request.counts_keys();
  writes_ = writes_ || (request.flags() & statemachine::kReadOnly) == 0;
  return fits && entries_.append(pool, {kZeros, padding}) &&
         notes_.append(pool, view_of(&note, sizeof(note)));
}

bool Transaction::add_local(ChunkPool& pool, std::span<const std::string_view> arguments) {
  std::uint64_t total = notes_.bytes() + sizeof(Note);
  for (std::string_view argument : arguments) total += argument.size() + sizeof(u32le);
  if (total > kNotesBytesMax || arguments.size() > UINT16_MAX) return false;
  Note note{};
  note.local = 1;
  note.count = static_cast<std::uint16_t>(arguments.size());
  bool fits = notes_.append(pool, view_of(&note, sizeof(note)));
  for (std::string_view argument : arguments) {
    const u32le bytes = static_cast<std::uint32_t>(argument.size());
    fits = fits && notes_.append(pool, view_of(&bytes, sizeof(bytes))) &&
           notes_.append(pool, argument);
  }
  ++count_;
  ++locals_;
  return fits;
}

bool Transaction::add_error(ChunkPool& pool, std::string_view error) {
  return add_local(pool, std::array{kErrorName, error});
}

bool Transaction::add_condition(ChunkPool& pool, std::uint8_t service, ByteChain& items,
                                std::uint16_t count) {
  statemachine::kv::KvHead head{};
  head.op = static_cast<std::uint8_t>(statemachine::kv::KvOp::kUnchanged);
  head.wide = 1;
  head.extra = count;
  AtomicPart part{};
  part.service = service;
  part.bytes = static_cast<std::uint32_t>(sizeof(head) + items.bytes());
  Note note{};
  note.shape = static_cast<std::uint8_t>(ReplyShape::kCondition);
  note.replies = std::uint16_t{1};
  constexpr char kZeros[8] = {};
  // It comes first, so all that is there goes behind it.
  ByteChain entries;
  ByteChain notes;
  const bool fits = entries.append(pool, view_of(&part, sizeof(part))) &&
                    entries.append(pool, view_of(&head, sizeof(head))) &&
                    entries.take(pool, items) &&
                    entries.append(pool, {kZeros, statemachine::padded(part.bytes) - part.bytes}) &&
                    entries.take(pool, entries_) &&
                    notes.append(pool, view_of(&note, sizeof(note))) && notes.take(pool, notes_);
  entries_.clear(pool);
  notes_.clear(pool);
  entries_ = entries;
  notes_ = notes;
  ++replicated_;
  conditional_ = true;
  return fits;
}

std::uint32_t Transaction::body_bytes() const {
  return static_cast<std::uint32_t>(sizeof(AtomicHead) + entries_.bytes());
}

void Transaction::encode(std::span<std::byte> body) const {
  AtomicHead head{};
  head.kind = static_cast<std::uint8_t>(statemachine::SystemCommand::kAtomic);
  head.count = replicated_;
  if (conditional_) statemachine::make_conditional(head);
  if (has_fence_) statemachine::make_conditions_local(head);
  statemachine::make_all_or_nothing(head);
  std::memcpy(body.data(), &head, sizeof(head));
  entries_.copy_to(reinterpret_cast<char*>(body.data() + sizeof(head)));
}

ByteChain Transaction::take_notes() {
  const ByteChain notes = notes_;
  notes_ = ByteChain{};
  return notes;
}

void Transaction::clear(ChunkPool& pool) {
  entries_.clear(pool);
  notes_.clear(pool);
  *this = Transaction{};
}

void render_transaction(std::span<const char> flat, CommandStatus status,
                        std::span<const std::byte> reply, LocalExecutor& local,
                        RespWriter& writer) {
  if (status == CommandStatus::kRefused) return writer.null_array();
  const auto abort = [&writer](std::string_view error) {
    writer.error("EXECABORT Transaction discarded because of: " + std::string(error));
  };
  if (statemachine::is_over_budget(status, reply)) {
    return abort("ERR it has exceeded its budget, so nothing was changed: " +
                 std::string(kTransactionBudgetText));
  }
  if (status == CommandStatus::kTooLarge && !reply.empty()) {
    return abort(statemachine::kv::as_text(reply));
  }
  if (status == CommandStatus::kNoSpace || status == CommandStatus::kTooLarge ||
      status == statemachine::kGrantRevoked) {
    return abort(error_text(status));
  }
  if (statemachine::is_border_refusal(status, reply.size())) {
    const std::string_view line = statemachine::kv::as_text(reply).substr(1);
    return abort(line.substr(0, line.find('\r')));
  }
  if (status == CommandStatus::kOtherPartition) return writer.error(kAcrossGroupsText);
  if (status != CommandStatus::kOk) return writer.error(error_text(status));
  writer.array(count_notes(flat));
  render_replies(flat, reply, local, writer);
}

void render_replies(std::span<const char> flat, std::span<const std::byte> reply,
                    LocalExecutor& local, RespWriter& writer) {
  std::vector<std::string_view> arguments;
  for (Cursor notes(flat); !notes.done();) {
    const Note note = notes.take<Note>();
    arguments.clear();
    for (std::uint32_t i = 0; i < note.arguments(); ++i) {
      arguments.push_back(notes.take(notes.take<u32le>()));
    }
    CommandStatus one{};
    std::span<const std::byte> answer;
    if (note.local != 0) {
      arguments[0] == kErrorName ? writer.error(arguments[1]) : local.execute(arguments, writer);
    } else if (!answered(note)) {
      if (next_replies(reply, note.replies, one, answer) && one == CommandStatus::kOk) {
        local.learn(static_cast<ReplyShape>(note.shape), answer);
      }
    } else if (next_replies(reply, note.replies, one, answer)) {
      const auto shape = static_cast<ReplyShape>(note.shape);
      if (shape == ReplyShape::kResp) local.take_read_keys(answer);
      if (const auto refusal = take_refusal(shape, answer)) local.on_refusal(*refusal);
      if (note.count != 0 || is_looked_up_value(shape)) {
        local.on_reply(note.count, shape, one, answer);
      }
      statemachine::is_over_budget(one, answer) ? writer.error(kSkippedCommandText)
                                                : render_reply(shape, one, answer, writer);
    } else {
      writer.error(error_text(CommandStatus::kReplyDropped));
    }
  }
}

}  // namespace annulus::proxy
