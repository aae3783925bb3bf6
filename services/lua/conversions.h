// Converts between RESP and Lua values, by the rules of Redis 7.0.
#pragma once

#include <string_view>

#include "services/lua/core/api.h"
#include "services/redis/output.h"

namespace annulus::statemachine::kv::redis::lua {

/// Takes one reply, which a command has written, off the front of `resp`, and pushes it.
void push_reply(lua_State* state, std::string_view& resp);
/// Pushes `{err = text}`. A text of one word gets the code ERR.
void push_error(lua_State* state, std::string_view text);

/// Writes the value at the top as a reply. It calls no metamethod and raises no Lua error.
/// `script_has_resp3` is what the script has chosen with `redis.setresp`.
void write_reply(lua_State* state, bool script_has_resp3, Output& reply);

}  // namespace annulus::statemachine::kv::redis::lua
