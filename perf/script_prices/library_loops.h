// Loops over the operators of Lua, and over every function that the sandbox has.
#pragma once

#include "perf/script_prices/price_check.h"

namespace annulus::bench {

/// Returns false, and says so, if one of the statements raises an error.
bool check_library_loops(PriceCheck& check, const Scale& scale);

}  // namespace annulus::bench
