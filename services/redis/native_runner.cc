#include "services/redis/native_runner.h"

#include <array>
#include <string>
#include <utility>
#include <vector>

#include "services/native/operation_table.h"
#include "services/redis/body.h"
#include "services/redis/call.h"
#include "services/redis/executor.h"
#include "services/redis/keyspace_clock.h"
#include "services/redis/notifications/key_events.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The memory that a longer request or answer has touched is given back.
constexpr std::size_t kWorkspaceBytesKept = std::size_t{1} << 20U;

/// Whether the command keeps most of a value, so that its body is a shorter record than the value.
bool edits_in_place(KvOp op) {
  return op == KvOp::kAppend || op == KvOp::kWriteRange || op == KvOp::kWriteBit ||
         op == KvOp::kExpire || op == KvOp::kReadAndExpire;
}

/// It leaves the request's body in `body` if the command refers to that, or a journal may need it.
KvCommand command_of(const KvRequest& request, std::vector<std::byte>& body) {
  KvCommand command{.op = request.op,
                    .flags = static_cast<std::uint8_t>(request.flags & ~kUsesHeadroom),
                    .uses_headroom = (request.flags & kUsesHeadroom) != 0,
                    .key = request.key,
                    .value = request.value,
                    .expected = request.expected,
                    .first = request.first,
                    .last = request.last};
  body.clear();
  if (!request.key.empty() && !edits_in_place(request.op)) return command;
  body.resize(kv::body_bytes(request));
  kv::encode(request, body);
  CHECK(decode(body, command) == CommandStatus::kOk);
  return command;
}

/// Whether a SET needs no more room than the key has. Workers renew their locks in that way, which
/// they must be able to do in a full store.
bool fits_in_place(Call& call, const KvCommand& command, std::uint32_t weight) {
  if (!call.executor().rules().consumers_use_headroom() ||
      (command.op != KvOp::kPut && command.op != KvOp::kPutTimed)) {
    return false;
  }
  const KvTable& table = call.keys().table();
  const KvEntry* const entry = table.find(table.locate(table.place_hash(command.key)), command.key);
  return entry != nullptr && counted_weight(*entry, call.executor().rules()) >= weight;
}

/// The outer command has checked the keys.
void execute_nested(native::Context& context, const KvCommand& command, std::int64_t weight_max,
                    Replies& replies) {
  const std::optional<KeyClasses> outer_part = std::exchange(context.part, context.classes);
  const KvTable& table = context.table;
  const KvTable::Probe probe =
      command.key.empty() ? KvTable::Probe{} : table.locate(table.place_hash(command.key));
  const bool has_headroom = command.uses_headroom && weight_max != KvTable::kNoLimit;
  context.owner.weight_max = has_headroom ? with_headroom(weight_max) : weight_max;
  native::execute(context, command, probe, nullptr, replies);
  context.part = outer_part;
}

}  // namespace

class NativeRunner::Workspace {
 public:
  Workspace(const Keyspace& keys, std::size_t its_answer_bytes)
      : clock(keys),
        answer_bytes(its_answer_bytes),
        answer(std::make_unique_for_overwrite<std::byte[]>(its_answer_bytes)) {}

  KeyspaceClock clock;
  Translation translation{clock};
  std::vector<std::byte> body;
  const std::size_t answer_bytes;
  const std::unique_ptr<std::byte[]> answer;
};

NativeRunner::NativeRunner(native::Context& context) : context_(context) {}
NativeRunner::~NativeRunner() = default;

void NativeRunner::run(Call& call) {
  // A script can pass one long string many times, and the size of a request has only 32 bits.
  if (redis::body_bytes(call.arguments()) > kBodyBytesMax) {
    return call.limit_error("ERR command is too large: its arguments may have " +
                            std::to_string(kBodyBytesMax) +
                            " bytes together; name fewer keys at a time");
  }
  const std::uint32_t answer_bytes_max = outer_->reply_bytes_max();
  if (workspace_ == nullptr || workspace_->answer_bytes < padded(answer_bytes_max)) {
    workspace_ = std::make_unique<Workspace>(call.keys(), padded(answer_bytes_max));
  }
  Translation& translation = workspace_->translation;
  translation.set_rules(context_.owner.rules);
  translation.set_database(call.keys().database());
  translation.set_seed(call.random(UINT64_MAX));
  const std::string_view error = translation.translate(call.command(), call.arguments());
  if (!error.empty())
    return translation.is_beyond_limits() ? call.limit_error(error) : call.error(error);
  std::vector<std::byte>& body = workspace_->body;
  const KvCommand command = command_of(translation.request, body);
  const std::optional<std::int64_t> limit = call.executor().native_limit(call);
  const std::uint32_t growth = limit ? 0 : kv::growth_of(command, context_.owner.rules);
  if (growth != 0 && !fits_in_place(call, command, growth) && !call.reserve(growth)) return;

  std::array<Replies::Entry, 1> entry{};
  Replies replies({workspace_->answer.get(), workspace_->answer_bytes}, entry, answer_bytes_max);
  replies.set_versions(outer_->feature_level(), outer_->version());
  KvTable::Owner& owner = context_.owner;
  KvJournal* const journal =
      edits_in_place(command.op) ? std::exchange(owner.journal, nullptr) : nullptr;
  execute_nested(context_, command, limit.value_or(KvTable::kNoLimit), replies);
  const CommandStatus status = entry[0].status;
  if (journal != nullptr) {
    owner.journal = journal;
    const std::uint32_t key_class = class_of(call.keys().table().place_hash(command.key));
    if (status == CommandStatus::kOk) journal->write(key_class, body);
  }
  if (status == CommandStatus::kOk && call.events() != nullptr) call.events()->add_native(command);
  if (status == CommandStatus::kWrongType) {
    call.error(kWrongTypeError);
  } else if (status == CommandStatus::kNoSpace) {
    call.refuse_for_memory();
  } else if (!write_native_reply(translation.shape, status, replies.bytes(entry[0]),
                                 call.reply())) {
    call.limit_error("ERR value or reply is too large: a value has at most " +
                     std::to_string(kValueBytesMax) + " bytes, and a reply " +
                     std::to_string(answer_bytes_max));
  }
  if (status == CommandStatus::kTooLarge || body.size() + entry[0].bytes > kWorkspaceBytesKept) {
    workspace_.reset();
  }
}

}  // namespace annulus::statemachine::kv::redis
