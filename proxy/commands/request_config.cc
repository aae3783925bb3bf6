// CONFIG SET, for the few parameters that are part of the replicated state.
#include <string>

#include "proxy/administration/settings.h"
#include "proxy/commands/request.h"
#include "statemachine/services/kv/redis/lua/budgets.h"

namespace annulus::proxy {

bool configures_script_budget(const CommandInfo& command, redis::Arguments arguments) {
  return ((command.id == CommandId::kConfigGet && arguments.size() == 3) ||
          (command.id == CommandId::kConfigSet && arguments.size() == 4)) &&
         (equals_ignoring_case(arguments[2], redis::lua::kInstructionsParameter) ||
          equals_ignoring_case(arguments[2], redis::lua::kMemoryParameter));
}

std::string_view Request::prepare_script_budget(Strings arguments) {
  std::int64_t value = 0;
  const bool has_number = arguments.size() == 4 && parse_memory_value(arguments[3], value);
  budget_value_ = has_number ? std::to_string(value) : "";  // The replicas refuse an empty one.
  budget_arguments_ = {"script", "budget", arguments[2], budget_value_};
  const Strings sent(budget_arguments_.data(), arguments.size());
  begin(*redis::find_command(sent), sent);
  prepare_redis(native_.command(), sent);
  return {};
}

/// `arguments` have one parameter and its value; see Proxy::set_cluster_parameter().
std::string_view Request::prepare_config_set(Strings arguments) {
  const std::string_view name = arguments[2];
  if (equals_ignoring_case(name, "cluster-time")) {
    if (!equals_ignoring_case(arguments[3], "now")) {
      return "ERR cluster-time can only be set to 'now', which is the time on this proxy's machine";
    }
    native_.request = {.op = statemachine::kv::KvOp::kSetOffset,
                       .first = time_.offset_to_machine()};
    finish_kv();
    shape_ = ReplyShape::kOffset;
    return {};
  }
  const bool btree = equals_ignoring_case(name, "btree-maxmemory") && services_.btree != 0;
  if (!btree && !equals_ignoring_case(name, "maxmemory")) {
    return native_.error("ERR Unknown option or number of arguments for CONFIG SET - '" +
                         std::string(name.substr(0, 48)) + "'");
  }
  std::int64_t bytes = 0;
  if (!parse_memory_value(arguments[3], bytes)) {
    return "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a "
           "memory value";
  }
  service_ = statemachine::kSystemService;
  limit_ = {.action = statemachine::LimitAction::kRequest,
            .service = btree ? services_.btree : services_.kv,
            .bytes = static_cast<std::uint64_t>(bytes)};
  flags_ = 0;
  shape_ = ReplyShape::kLimit;
  body_bytes_ = sizeof(limit_);
  return {};
}

}  // namespace annulus::proxy
