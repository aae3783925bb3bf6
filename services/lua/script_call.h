// What EVAL and FCALL share: their arguments, and the checks before anything runs.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "services/lua/interpreter.h"
#include "services/lua/script_copies.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis::lua {

/// For CommandInfo::find_keys.
void script_keys(Arguments arguments, std::vector<Key>& keys);

/// Whether these bytes fit below the memory limit, without its headroom.
bool fits_below_limit(Call& call, std::uint64_t bytes);

// Each of these replies with an error if it returns false.
bool split_arguments(Call& call, Invocation& invocation, std::string_view not_a_number);
/// For a script or function whose flags say that it writes.
bool admit_writer(Call& call, bool allow_oom);

/// Returns the copies, ready for additions. The command must have all key classes.
ScriptCopies& refreshed_copies(Call& call);
/// Sets the stored budgets in `invocation`. Returns false if the script has escaped instead.
bool load_budgets(Call& call, Invocation& invocation);

}  // namespace annulus::statemachine::kv::redis::lua
