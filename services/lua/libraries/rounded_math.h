// Powers and transcendental functions with correctly rounded results, from MPFR. Only one result is
// correct, so it is the same with every processor and every version of that library. The last bit
// of the C library's results is not. These functions charge the machine for their work.
#pragma once

#include <mpfr.h>

#include "services/lua/machine.h"

namespace annulus::statemachine::kv::redis::lua {

using UnaryMpfrFunction = int (*)(mpfr_ptr, mpfr_srcptr, mpfr_rnd_t);

double rounded_result(Machine& machine, UnaryMpfrFunction function, double argument);
double rounded_atan2(Machine& machine, double y, double x);
double rounded_power(Machine& machine, double base, double exponent);

}  // namespace annulus::statemachine::kv::redis::lua
