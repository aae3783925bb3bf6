// The subcommands of MEMORY and LATENCY that describe an allocator or latency events, and LOLWUT.
// Tools call them, so they answer as in a Redis without jemalloc whose latency monitor is off.
#pragma once

#include "proxy/features/administration/info.h"

namespace annulus::proxy {

void execute_diagnostic_command(std::string_view name, redis::Arguments arguments,
                                const StoreFacts& store, RespWriter& writer);

}  // namespace annulus::proxy
