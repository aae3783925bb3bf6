// Redis computes some results with `long double`, which on x86-64 has a significand of 64 bits, and
// on aarch64 one of 113. Replicas of both kinds must agree, so commands use these functions, which
// round to 64 bits everywhere. The wider type holds such a value exactly, so comparing, printing
// and narrowing it need no help.
#pragma once

#include <clocale>
#include <cstdlib>
#include <limits>

namespace annulus::statemachine::kv::redis {

constexpr int kExtendedDigits = 64;
constexpr bool kLongDoubleIsExtended = std::numeric_limits<long double>::digits == kExtendedDigits;

/// The operations in software. x86-64 compiles them too, so that a test can compare them with its
/// processor. Operands must fit into the 80-bit format.
namespace emulated_extended {
long double parse(const char* text, char** end, locale_t locale);
long double add(long double first, long double second);
long double multiply(long double first, long double second);
}  // namespace emulated_extended

/// It works like strtold_l(). `locale` must be the C locale.
inline long double parse_extended(const char* text, char** end, locale_t locale) {
  return kLongDoubleIsExtended ? strtold_l(text, end, locale)
                               : emulated_extended::parse(text, end, locale);
}
inline long double add_extended(long double first, long double second) {
  return kLongDoubleIsExtended ? first + second : emulated_extended::add(first, second);
}
inline long double multiply_extended(long double first, long double second) {
  return kLongDoubleIsExtended ? first * second : emulated_extended::multiply(first, second);
}

}  // namespace annulus::statemachine::kv::redis
