// The global variables of scripts: which functions of Lua they have, and how those and the
// libraries are kept read-only. Isolation does not rest on that, because every script starts from
// an image.
#pragma once

#include <string_view>

#include "services/lua/core/api.h"
#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis::lua {

/// Sets up a new state, and pushes the table that really holds the global variables.
void open_sandbox(lua_State* state, Rules rules = {});

/// Pushes the compiled function and returns true, or else the error's text. It refuses bytecode.
bool load_source(lua_State* state, std::string_view source, const char* name);

/// Pushes what `tostring` gives for the value at a positive index.
void push_description(lua_State* state, int index);

}  // namespace annulus::statemachine::kv::redis::lua
