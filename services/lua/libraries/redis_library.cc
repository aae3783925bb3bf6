// The library `redis`, which Valkey calls `server`. Its errors are tables with the field `err`.
#include <array>
#include <charconv>
#include <utility>

#include "services/kv/work_meter.h"
#include "services/lua/bridge.h"
#include "services/lua/conversions.h"
#include "services/lua/function_registry.h"
#include "services/lua/libraries/library.h"
#include "services/lua/sha1.h"
#include "services/redis/command_table.h"
#include "services/redis/version.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

int raise_error(lua_State* state, std::string_view text) {
  push_error(state, text);
  return lua_error(state);
}

/// Lua's own conversion would keep only 14 digits.
void replace_by_digits(lua_State* state, int index) {
  charge(16);
  std::array<char, 32> digits{};
  const double number = lua_tonumber(state, index);
  const char* const end =
      is_short_integer(number)
          ? std::to_chars(digits.begin(), digits.end(), to_integer(number)).ptr
          : std::to_chars(digits.begin(), digits.end(), number, std::chars_format::general, 17).ptr;
  lua_pushlstring(state, digits.data(), static_cast<std::size_t>(end - digits.data()));
  lua_replace(state, index);
}

/// Gives the function's arguments to the bridge. Returns an error's text, or nothing.
std::string_view collect_arguments(lua_State* state, Bridge& bridge) {
  const int count = lua_gettop(state);
  if (count == 0) return "ERR Please specify at least one argument for this redis lib call";
  bridge.arguments().clear();
  for (int index = 1; index <= count; ++index) {
    const int type = lua_type(state, index);
    if (type == LUA_TNUMBER) {
      replace_by_digits(state, index);
    } else if (type != LUA_TSTRING) {
      return "ERR Lua redis lib command arguments must be strings or integers";
    }
    const std::string_view argument = text_at(state, index);
    // Many arguments can be one long string, so they are paid for before the command copies them.
    charge(2 + argument.size() / 4);
    bridge.arguments().push_back(argument);
  }
  return {};
}

template <bool kRaisesErrors>
int redis_call(lua_State* state) {
  Bridge& bridge = bridge_of(state, kRaisesErrors ? "call" : "pcall");
  Machine::running().collect_garbage(state);
  if (const std::string_view error = collect_arguments(state, bridge); !error.empty()) {
    push_error(state, error);
    return kRaisesErrors ? lua_error(state) : 1;
  }
  Bridge::Executed executed = bridge.execute();
  if (executed.ending != Ending::kFinished) Machine::running().abandon(executed.ending);
  charge(executed.price);
  const bool has_failed = executed.reply.starts_with('-');
  lua_settop(state, 0);
  push_reply(state, executed.reply);
  return kRaisesErrors && has_failed ? lua_error(state) : 1;
}

int redis_acl_check_cmd(lua_State* state) {
  Bridge& bridge = bridge_of(state, "acl_check_cmd");
  if (const std::string_view error = collect_arguments(state, bridge); !error.empty()) {
    return raise_error(state, error);
  }
  const CommandInfo* const command = bridge.find();
  if (command == nullptr) {
    return raise_error(state, "ERR Invalid command passed to redis.acl_check_cmd()");
  }
  lua_pushboolean(state, bridge.check_user(*command) ? 0 : 1);
  return 1;
}

template <bool kIsError>
int redis_make_reply(lua_State* state) {
  if (lua_gettop(state) != 1 || lua_type(state, 1) != LUA_TSTRING) {
    push_error(state, "ERR wrong number or type of arguments");
  } else if (kIsError) {
    const char* const text = lua_tostring(state, 1);
    push_error(state, *text == '-' ? text + 1 : text);
  } else {
    lua_createtable(state, 0, 1);
    lua_pushvalue(state, 1);
    lua_setfield(state, -2, "ok");
  }
  return 1;
}

int redis_sha1hex(lua_State* state) {
  if (lua_gettop(state) != 1) return raise_error(state, "ERR wrong number of arguments");
  const std::string_view bytes = text_at(state, 1);
  charge(64 + bytes.size());
  push_text(state, sha1(bytes).text());
  return 1;
}

/// A service does no I/O, so the message is dropped.
int redis_log(lua_State* state) {
  if (lua_gettop(state) < 2)
    return raise_error(state, "ERR redis.log() requires two arguments or more.");
  if (lua_isnumber(state, 1) == 0) {
    return raise_error(state, "ERR First argument must be a number (log level).");
  }
  const std::int64_t level = to_integer(lua_tonumber(state, 1));
  return level < 0 || level > 3 ? raise_error(state, "ERR Invalid debug level.") : 0;
}

int redis_setresp(lua_State* state) {
  if (lua_gettop(state) != 1)
    return raise_error(state, "ERR redis.setresp() requires one argument.");
  const std::int64_t version = to_integer(lua_tonumber(state, 1));
  if (version != 2 && version != 3) return raise_error(state, "ERR RESP version must be 2 or 3.");
  bridge_of(state, "setresp").set_resp3(version == 3);
  return 0;
}

/// Every write is replicated and durable, whatever the flags are.
int redis_set_repl(lua_State* state) {
  if (lua_gettop(state) != 1)
    return raise_error(state, "ERR redis.set_repl() requires two arguments.");
  const std::int64_t flags = to_integer(lua_tonumber(state, 1));
  if (flags >= 0 && flags <= 3) return 0;
  return raise_error(
      state, "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
}

template <bool kValue>
int return_boolean(lua_State* state) {
  lua_pushboolean(state, kValue ? 1 : 0);
  return 1;
}

int return_nothing(lua_State* /*state*/) { return 0; }

constexpr auto kRedisConstants = std::to_array<std::pair<const char*, int>>({
    {"LOG_DEBUG", 0},
    {"LOG_VERBOSE", 1},
    {"LOG_NOTICE", 2},
    {"LOG_WARNING", 3},
    {"REPL_NONE", 0},
    {"REPL_AOF", 1},
    {"REPL_SLAVE", 2},
    {"REPL_REPLICA", 2},
    {"REPL_ALL", 3},
});

}  // namespace

void push_redis_library(lua_State* state, Rules rules) {
  lua_createtable(state, 0, 32);
  set_functions(state, {{"acl_check_cmd", redis_acl_check_cmd},
                        {"breakpoint", return_boolean<false>},
                        {"call", redis_call<true>},
                        {"debug", return_nothing},
                        {"error_reply", redis_make_reply<true>},
                        {"log", redis_log},
                        {"pcall", redis_call<false>},
                        {"register_function", register_function},
                        {"replicate_commands", return_boolean<true>},
                        {"set_repl", redis_set_repl},
                        {"setresp", redis_setresp},
                        {"sha1hex", redis_sha1hex},
                        {"status_reply", redis_make_reply<false>}});
  for (const auto& [name, value] : kRedisConstants) {
    lua_pushinteger(state, value);
    lua_setfield(state, -2, name);
  }
  const RedisVersion version = version_at(rules);
  lua_pushinteger(state, version.number);
  lua_setfield(state, -2, "REDIS_VERSION_NUM");
  lua_pushlstring(state, version.text.data(), version.text.size());
  lua_setfield(state, -2, "REDIS_VERSION");
}

}  // namespace annulus::statemachine::kv::redis::lua
