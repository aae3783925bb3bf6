// Loops over every command of the table that a script may call.
#pragma once

#include "perf/script_prices/price_check.h"

namespace annulus::bench {

/// Returns false, and says so, if there is a command that has accepted none of its arguments.
bool check_command_loops(PriceCheck& check, const Scale& scale);

}  // namespace annulus::bench
