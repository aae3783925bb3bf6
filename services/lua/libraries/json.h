// Converts between Lua values and JSON, with the results and the error texts of Lua CJSON 2.1.0.
// Both functions raise a Lua error for input that they cannot convert.
#pragma once

#include <string_view>

#include "services/lua/libraries/library.h"

namespace annulus::statemachine::kv::redis::lua {

/// What scripts can set through the functions of `cjson`. A switch is 0 or 1.
struct JsonOptions {
  enum InvalidNumbers : int { kRefuse, kWrite, kWriteNull };

  int sparse_as_object = 0;
  /// An array is too sparse if its length exceeds both `sparse_safe` and this multiple of the
  /// number of its elements.
  int sparse_ratio = 2;
  int sparse_safe = 10;
  int encode_depth_max = kNestingMax;
  int decode_depth_max = kNestingMax;
  int precision = 14;
  int keeps_buffer = 1;  // It has no effect.
  int encodes_invalid_numbers = kRefuse;
  int decodes_invalid_numbers = 1;
};

/// Pushes the text for the value at the top of the stack.
void encode_json(lua_State* state, const JsonOptions& options);
/// Pushes the value. A zero byte follows `text`.
void decode_json(lua_State* state, const JsonOptions& options, std::string_view text);

}  // namespace annulus::statemachine::kv::redis::lua
