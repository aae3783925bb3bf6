// Writes a Result for people: one row for each figure, with a name in words and a unit. The names
// and the targets that scripts read are only in the JSON.
#pragma once

#include <string>

#include "perf/bench/report.h"

namespace annulus::bench {

/// Rounds to a whole number, as in "1,234,567".
std::string grouped_text(double number);
std::string result_text(const Result& result);

}  // namespace annulus::bench
