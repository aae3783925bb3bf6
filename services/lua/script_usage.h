// How proxies ask what the stored scripts take, for INFO. It is sent only as a read, whose answer
// is no part of the replicated state.
#pragma once

#include <string_view>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::kv::redis::lua {

/// It has no arguments, and its whole answer is a ScriptUsage.
constexpr std::string_view kScriptUsageCommand = "script_usage";

/// The figures of several partitions add up.
struct ScriptUsage {
  u64le count;
  u64le bytes;    // that count towards the memory limit
  u64le evicted;  // since the last SCRIPT FLUSH
};

}  // namespace annulus::statemachine::kv::redis::lua
