// The line that MONITOR shows for a command.
#pragma once

#include <cstdint>
#include <string>

#include "proxy/connections/connection.h"

namespace annulus::proxy {

/// Returns a simple string of RESP. It has no credentials, and is cut after about 1 MiB.
std::string monitor_line(std::int64_t unix_time_us, const Connection& client,
                         const CommandInfo& command, redis::Arguments arguments);

}  // namespace annulus::proxy
