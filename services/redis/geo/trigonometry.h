// Trigonometric functions that give the same bits on every machine, which those of the C library do
// not. They use only operations that IEEE 754 defines exactly, and the build keeps the compiler
// from fusing those. Their error is a few units in the last place.
#pragma once

namespace annulus::statemachine::kv::redis {

/// `radians` is between minus pi and pi.
double sine(double radians);
/// `radians` is between minus and plus half of pi.
double cosine(double radians);
/// `value` is between 0 and 1.
double arcsine(double value);

}  // namespace annulus::statemachine::kv::redis
