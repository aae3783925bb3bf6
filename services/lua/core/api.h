// The C API of our own build of Lua 5.1.5. It has a namespace, so that a program which embeds
// Annulus can link another Lua beside it. Every function of the API spends work, and may therefore
// be called only while a Machine runs.
#pragma once

// Lua's headers include these, which must stay outside the namespace.
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <string_view>
#include <vector>

namespace annulus::statemachine::kv::redis::lua {
inline namespace core {
#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>

/// How many calls of Lua functions from C are under way.
int nested_c_calls(const lua_State* state);
/// Gives the table of strings so many buckets, which is a power of two.
void resize_string_table(lua_State* state, int buckets);
int count_strings(const lua_State* state);
int count_string_buckets(const lua_State* state);
/// Whether `%.14g` and all higher precisions print the number as they would an integer.
bool is_short_integer(double number);
/// Lists the memory that Lua writes without calling Machine::note_write(): its global state,
/// threads, upvalues and userdata. Collecting garbage and resizing the table of strings write
/// anywhere.
std::vector<std::string_view> list_untracked_blocks(const lua_State* state);
}  // namespace core
}  // namespace annulus::statemachine::kv::redis::lua
