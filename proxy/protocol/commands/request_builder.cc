#include "proxy/protocol/commands/request_builder.h"

#include <random>

#include "proxy/protocol/commands/btree_commands.h"
#include "proxy/protocol/commands/memory_value.h"
#include "proxy/protocol/resp/resp_parser.h"
#include "services/kv/clock_keeper.h"
#include "services/kv/kv_removals.h"
#include "services/lua/budgets.h"
#include "services/lua/internal_commands.h"
#include "services/lua/script_usage.h"
#include "services/redis/field_expiry/field_arguments.h"
#include "services/redis/keys/restore.h"

namespace annulus::proxy {

using statemachine::kv::KvOp;

RequestBuilder::RequestBuilder(ServiceIds services, consensus::ClusterClock& time,
                               std::span<const OwnService> own_services)
    : time_(time), own_services_(own_services), request_(services, *this) {
  std::random_device entropy;
  request_.redis_head().seed = entropy();
  native().set_seed(entropy());
}

inline void RequestBuilder::begin(const CommandInfo& command, redis::Arguments arguments) {
  unsupported_ = false;
  request_.begin(command, arguments);
}

/// Takes over what was translated, unless that has ended with `error`.
std::string_view RequestBuilder::finish_native(std::string_view error) {
  if (!error.empty()) return error;
  request_.finish_native(native_shape(native().shape));
  return {};
}

/// The replicas get the arguments as they are.
void RequestBuilder::finish_redis(ReplyShape shape) {
  const CommandInfo& command = native().command();
  redis::BodyHead& head = request_.redis_head();
  head.seed = head.seed + 1;
  head.time = static_cast<std::uint64_t>(time_.now_ms());
  head.flags = resp3_ ? redis::kResp3 : 0;
  head.event_classes = 0;
  if (redis::carries_events(command, request_.events())) redis::set_events(head, request_.events());
  request_.finish_redis(shape);
}

/// The replicas get these arguments instead of the client's.
void RequestBuilder::prepare_rewritten(redis::Arguments arguments) {
  begin(*redis::find_command(arguments), arguments);
  finish_redis();
}

std::string_view RequestBuilder::prepare_watch(redis::Arguments arguments) {
  begin(*find_command("watch"), arguments);
  const std::string_view error = native().finish_items(KvOp::kWatchKeys, {}, arguments.subspan(1));
  if (error.empty()) request_.finish_native(ReplyShape::kWatch);
  return error;
}

void RequestBuilder::prepare_key_count() {
  using statemachine::kv::KvScope;
  begin(*find_command("info"), {});
  native().finish_scope(KvOp::kCount, {}, {KvScope::kEvery});
  request_.finish_native(ReplyShape::kKeyCount);
}

void RequestBuilder::prepare_status() {
  begin(*find_command("info"), {});
  native().request.op = KvOp::kStatus;
  request_.finish_native(ReplyShape::kStatus);
}

void RequestBuilder::prepare_removals() {
  prepare_status();
  native().request.flags = statemachine::kv::kRemovalsFlag;
}

void RequestBuilder::prepare_script_usage() {
  static constexpr std::array kArguments = {redis::lua::kScriptUsageCommand};
  begin(*find_command(kArguments[0]), kArguments);
  finish_redis(ReplyShape::kScriptUsage);
}

std::string_view RequestBuilder::prepare(const CommandInfo& command, redis::Arguments arguments) {
  begin(command, arguments);
  if (command.translate != nullptr) [[likely]] {
    const std::string_view error = finish_native(command.translate(native()));
    if (native().request.op == KvOp::kClear && command.name == "flushall")
      request_.add_btree_clear();
    if (redis::carries_events(command, request_.events()) && error.empty()) {
      request_.add_native_events();
    }
    return error;
  }
  if (command.id != CommandId::kNone) return prepare_own(command, arguments);
  if (command.has(redis::kSetsExpiry)) return prepare_with_expiry(command, arguments);
  command.group == "scripting" ? prepare_script(command, arguments) : finish_redis();
  return {};
}

std::string_view RequestBuilder::prepare_with_expiry(const CommandInfo& command,
                                                     redis::Arguments arguments) {
  finish_redis();
  if (command.name == "msetex") {
    for (auto i = 2 + 2 * redis::counted_keys(arguments, 1).size(); i < arguments.size(); ++i) {
      const bool is_absolute = native().is(i, "EXAT") || native().is(i, "PXAT");
      if (is_absolute && is_wrong()) return redis::kWrongClockError;
    }
    return {};
  }
  if (command.group == "hash") {
    const bool is_absolute = redis::FieldArguments::parse(command, arguments).is_absolute;
    return is_absolute && is_wrong() ? redis::kWrongClockError : std::string_view();
  }
  const std::string_view name = redis::name_for_timed_restore(command, arguments);
  if (name.empty()) return {};
  renamed_arguments_.assign(arguments.begin(), arguments.end());
  renamed_arguments_[0] = name;
  prepare_rewritten(renamed_arguments_);
  return {};
}

void RequestBuilder::prepare_script(const CommandInfo& command, redis::Arguments arguments) {
  redis::Arguments sent = scripts_.rewrite(command, arguments);
  if (command.name == "function|restore") {
    renamed_arguments_.assign(sent.begin(), sent.end());
    renamed_arguments_[0] = redis::lua::kRestoreFunctionsCommand;
    sent = renamed_arguments_;
  }
  const bool is_restricted =
      user_ != nullptr && !user_->is_unrestricted && command.find_keys != nullptr;
  if (is_restricted) {
    restricted_arguments_.assign(sent.begin(), sent.end());
    restricted_arguments_.emplace_back(user_->encoded_permissions);
    sent = restricted_arguments_;
  }
  prepare_rewritten(sent);
  if (is_restricted) request_.redis_head().flags |= redis::kRestricted;
  if (lists_reads_) request_.redis_head().flags |= redis::kListsReads;
}

/// For the commands with redis::kOrdered, and a CONFIG SET for the cluster.
std::string_view RequestBuilder::prepare_own(const CommandInfo& command,
                                             redis::Arguments arguments) {
  if (configures_script_budget(command, arguments)) return prepare_script_budget(arguments);
  if (command.id == CommandId::kConfigSet) return prepare_config_set(arguments);
  if (command.id == CommandId::kFence) return prepare_fence(arguments);
  if (command.id == CommandId::kService) {
    return native().error(request_.finish_service(own_services_));
  }
  return prepare_btree();
}

std::string_view RequestBuilder::prepare_fence(redis::Arguments arguments) {
  unsupported_ = true;  // A transaction must not run without its fence.
  if (arguments.size() % 2 == 0) return "ERR wrong number of arguments for 'import.fence' command";
  native().request.flags = statemachine::kv::kByValue;
  return finish_native(
      native().finish_items(KvOp::kUnchanged, redis::NativeShape::kOkOrNull, arguments.subspan(1)));
}

std::string_view RequestBuilder::prepare_btree() {
  if (request_.services().btree == 0) {
    unsupported_ = true;
    return "ERR this cluster has no B-tree service: add it to its configuration";
  }
  statemachine::btree::BtreeRequest btree;
  const std::string_view error = translate_btree(native(), btree);
  if (error.empty()) request_.finish_btree(btree, btree_reply_shape(btree.op));
  return error;
}

bool configures_script_budget(const CommandInfo& command, redis::Arguments arguments) {
  return ((command.id == CommandId::kConfigGet && arguments.size() == 3) ||
          (command.id == CommandId::kConfigSet && arguments.size() == 4)) &&
         (equals_ignoring_case(arguments[2], redis::lua::kInstructionsParameter) ||
          equals_ignoring_case(arguments[2], redis::lua::kMemoryParameter));
}

std::string_view RequestBuilder::prepare_script_budget(redis::Arguments arguments) {
  std::int64_t value = 0;
  const bool has_number = arguments.size() == 4 && parse_memory_value(arguments[3], value);
  budget_value_ = has_number ? std::to_string(value) : "";  // The replicas refuse an empty one.
  budget_arguments_ = {"script", "budget", arguments[2], budget_value_};
  const redis::Arguments sent(budget_arguments_.data(), arguments.size());
  prepare_rewritten(sent);
  return {};
}

/// `arguments` have one parameter and its value; see Dispatcher::set_cluster_parameter().
std::string_view RequestBuilder::prepare_config_set(redis::Arguments arguments) {
  const std::string_view name = arguments[2];
  if (equals_ignoring_case(name, "cluster-time")) {
    if (!equals_ignoring_case(arguments[3], "now")) {
      return "ERR cluster-time can only be set to 'now', which is the time on the servers' clocks";
    }
    native().request = statemachine::kv::offset_request(time_.corrected_offset());
    request_.finish_native(ReplyShape::kOffset);
    return {};
  }
  const bool btree =
      equals_ignoring_case(name, "btree-maxmemory") && request_.services().btree != 0;
  if (!btree && !equals_ignoring_case(name, "maxmemory")) {
    return native().error("ERR Unknown option or number of arguments for CONFIG SET - '" +
                          std::string(name.substr(0, 48)) + "'");
  }
  std::int64_t bytes = 0;
  if (!parse_memory_value(arguments[3], bytes)) {
    return "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a "
           "memory value";
  }
  request_.finish_limit({.action = statemachine::LimitAction::kRequest,
                         .service = btree ? request_.services().btree : request_.services().kv,
                         .bytes = static_cast<std::uint64_t>(bytes)});
  return {};
}

}  // namespace annulus::proxy
