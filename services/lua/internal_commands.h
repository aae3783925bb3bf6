// The commands about scripts that only proxies send.
#pragma once

#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv::redis::lua {

/// It takes the place of the first word of FUNCTION RESTORE. Earlier releases refuse that command
/// in one partition and reserve no memory for it, so its own row must keep its route.
constexpr std::string_view kRestoreFunctionsCommand = "function_payload";

/// Its arguments are "evalsha" and a digest, or "fcall" and a function's name. It answers 1 if the
/// first partition has that script with the flag no-writes, and otherwise 0.
constexpr std::string_view kOnlyReadsCommand = "script_only_reads";

/// Its argument is the text of a script, which every group stores as EVAL would, but does not run.
constexpr std::string_view kStoreTextCommand = "script_text";

}  // namespace annulus::statemachine::kv::redis::lua
