#include "services/lua/bridge.h"

#include <algorithm>
#include <optional>

#include "services/kv/work_meter.h"
#include "services/lua/internal_commands.h"
#include "services/redis/body.h"
#include "services/redis/command_id.h"
#include "services/redis/command_table.h"
#include "services/redis/executor.h"
#include "services/redis/keys/put_back.h"
#include "services/redis/version.h"
#include "services/replayed/level2_command_price.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// Whether XREAD or XREADGROUP has the option BLOCK.
bool asks_to_block(Arguments arguments) {
  for (std::size_t i = 1; i + 1 < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "streams")) break;
    if (equals_ignoring_case(arguments[i], "block")) return true;
    if (equals_ignoring_case(arguments[i], "group")) i += 2;
  }
  return false;
}

}  // namespace

Bridge::Bridge(Call& script, Arguments keys, const Permissions& permissions, const Budgets& budgets,
               std::span<char> memory)
    : script_(script),
      permissions_(permissions),
      budgets_(budgets),
      is_level2_(!script.executor().rules().scripts_are_metered()),
      has_level_4_(script.executor().rules().has_redis_7_2()),
      memory_(memory) {
  constexpr std::size_t kUsualArguments = 8;
  arguments_.reserve(kUsualArguments);
  if (!is_level2_) script.executor().savepoint().begin();
  if (const auto text = script.executor().permissions()) user_ = acl::Permissions::decode(*text);
  if (!permissions.has_declared_keys) return;
  sorted_keys_.assign(keys.begin(), keys.end());
  std::sort(sorted_keys_.begin(), sorted_keys_.end());
}

Bridge::~Bridge() {
  if (!is_level2_) script_.executor().savepoint().end();
}

bool Bridge::roll_back() {
  if (!is_level2_) script_.executor().savepoint().roll_back();
  return !is_level2_;
}

const CommandInfo* Bridge::find() const {
  const CommandInfo* const command = find_command(arguments_);
  // Scripts cannot call these, and must get the same error as in earlier releases.
  if (command == nullptr || command->id == CommandId::kService ||
      command->name == kStoreTextCommand || command->name == kPutBackCommand ||
      is_snapshot_command(*command)) {
    return nullptr;
  }
  if (has_level_4_) return command;
  // Replicas of earlier releases do not know it, and all must give the same error.
  const bool is_new = command->has(kSinceLevel4) || (is_level2_ && command->has(kSinceLevel3));
  return is_new ? nullptr : command;
}

bool Bridge::fits_arity(const CommandInfo& command) const {
  return command.accepts(arguments_.size()) &&
         (has_level_4_ || !command.needs_level_4(arguments_.size()));
}

std::optional<acl::Refusal> Bridge::check_user(const CommandInfo& command) const {
  if (!user_) return std::nullopt;
  if (fits_arity(command)) return user_->check(command, arguments_, script_.executor().rules());
  return acl::Refusal{acl::Refusal::Reason::kCommand, command.name};
}

Bridge::Executed Bridge::execute() {
  Output reply(memory_, resp3_);
  const CommandInfo* const command = find();
  if (const std::string_view error = refusal(command); !error.empty()) {
    reply.error(error);
    return {reply.written(), Level2CommandPrice::kBase};
  }
  // The prices of level 2 look at the keys before they are checked.
  Executor& executor = script_.executor();
  const bool needs_all = is_level2_ || command->may_touch_any_key(arguments_);
  if (((needs_all || command->group == "pubsub") && executor.guess().escape()) ||
      (needs_all && executor.keys().load_bounds().stop())) {
    return {.ending = Ending::kEscaped};
  }
  if (!is_level2_ && command->has(kAnyKey) && command->name.starts_with("flush") &&
      script_.keys().table().directory().total_weight({}) >
          kRemovedBudgetsMax * static_cast<std::int64_t>(budgets_.memory_bytes)) {
    return {.ending = Ending::kOutOfMemory};  // It would copy every key before that is checked.
  }
  std::optional<Level2CommandPrice> level2_price;
  if (is_level2_) level2_price.emplace(script_.keys(), *command, arguments_);
  const bool had_written = has_written_;
  const Call::Outcome outcome = run(*command, reply);
  const bool meets_limit = outcome != Call::Outcome::kReplied || reply.overflowed();
  if (executor.has_escaped()) return {.ending = Ending::kEscaped};
  const std::uint64_t price = is_level2_ ? level2_price->total(reply.written().size()) : 0;
  if (reply.overflowed()) {
    reply.clear();
    reply.error("ERR the reply of a command that a script calls may have at most 64 MiB");
  }
  const std::string_view text = reply.written();
  if (is_level2_) return {text, price};
  const bool is_at_border = outcome == Call::Outcome::kAtBorder;
  if (!is_at_border && (!meets_limit || !had_written)) return {text, 0, settle_budgets()};
  limit_error_ = text.substr(1, text.find_last_not_of(".\r\n"));
  return {text, 0, is_at_border ? Ending::kAtBorder : Ending::kBeyondLimits};
}

/// Pays the script for the keys that it has removed, and checks the size of its undo records.
Ending Bridge::settle_budgets() {
  const Savepoint& savepoint = script_.executor().savepoint();
  const std::int64_t unpaid_keys = savepoint.keys_removed() - keys_paid_for_;
  if (unpaid_keys > 0 && budgets_.instructions >= Budgets{}.instructions) {
    keys_paid_for_ += unpaid_keys;
    work_left += unpaid_keys * std::int64_t{kInstructionsPerRemovedKey * kInstructionWork};
  }
  const auto budget = static_cast<std::int64_t>(budgets_.memory_bytes);
  const bool fits = savepoint.record_bytes() <=
                    budget + std::clamp(savepoint.freed_weight(), {}, kRemovedBudgetsMax * budget);
  return fits ? Ending::kFinished : Ending::kOutOfMemory;
}

/// Returns nothing if the script may call the command.
std::string_view Bridge::refusal(const CommandInfo* command) {
  if (command == nullptr) return "ERR Unknown Redis command called from script";
  if (!fits_arity(*command)) {
    return "ERR Wrong number of args calling Redis command from script";
  }
  const Rules rules = script_.executor().rules();
  if (command->has(kNotInScripts) || !command->runs_on_replicas() ||
      is_left_to_proxies(*command, rules) ||
      (!has_level_4_ && command->has(kInScriptsSinceLevel4))) {
    return "ERR This Redis command is not allowed from script";
  }
  if (const std::optional<acl::Refusal> refused = check_user(*command)) {
    script_.executor().note_refusal(*refused);
    return user_error_ = acl::error_of(*refused, true);
  }
  if (command->has(kWrites) && !permissions_.may_write) {
    return "ERR Write commands are not allowed from read-only scripts.";
  }
  if (!rules.has_redis_7_4() && command->name.starts_with("xread") && asks_to_block(arguments_)) {
    return command->has(kWrites)
               ? "ERR xreadgroup command is not allowed with BLOCK option from scripts"
               : "ERR xread command is not allowed with BLOCK option from scripts";
  }
  if (permissions_.has_declared_keys && !stays_within_keys(*command)) {
    return "ERR a script with the flag declared-keys may touch only its KEYS; pass the key there, "
           "or remove the flag";
  }
  return {};
}

bool Bridge::stays_within_keys(const CommandInfo& command) const {
  bool stays = !command.may_touch_any_key(arguments_) && command.name != "select";
  for_each_key(command, arguments_, [&](const Key& key) {
    stays &= (key.space == Key::kSelectedDatabase || key.space == script_.keys().database()) &&
             std::binary_search(sorted_keys_.begin(), sorted_keys_.end(), key.name);
  });
  return stays;
}

Call::Outcome Bridge::run(const CommandInfo& command, Output& reply) {
  Call::Outcome outcome{};
  if (command.has(kDenyOom) && (has_written_ || permissions_.may_exceed_limit)) {
    // Redis lets a script that has written finish in a full store, so it may use the headroom.
    CommandInfo lenient = command;
    lenient.traits &= ~kDenyOom;
    if (lenient.growth == nullptr) lenient.growth = growth_by_size;
    outcome = script_.executor().execute_nested(lenient, arguments_, reply);
  } else {
    outcome = script_.executor().execute_nested(command, arguments_, reply);
  }
  has_written_ |= command.has(kWrites) && !reply.written().starts_with('-');
  if (!script_.command().has(kAnyKey) && reply.written().starts_with("-OOM")) {
    reply.clear();
    reply.error(
        "ERR a script with the flag declared-keys may add at most 64 KiB and four times the size "
        "of its text and arguments; remove the flag");
  }
  return outcome;
}

}  // namespace annulus::statemachine::kv::redis::lua
