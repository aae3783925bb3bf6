#include "services/redis/extended_precision.h"

#include <mpfr.h>

#include <cerrno>
#include <cmath>
#include <string>

namespace annulus::statemachine::kv::redis::emulated_extended {
namespace {

using WideLimits = std::numeric_limits<long double>;
static_assert(WideLimits::digits >= kExtendedDigits && WideLimits::max_exponent == 16'384,
              "long double must hold every number of the 80-bit format");

/// `compute(result)` is called with the precision and range of the 80-bit format, and returns the
/// direction in which MPFR has rounded. Computing in the wider format first would round twice.
template <typename Compute>
long double compute_as_extended(const Compute& compute) {
  // The range belongs to the thread, which a program that embeds Annulus may use for MPFR too.
  const mpfr_exp_t outer_lowest = mpfr_get_emin();
  const mpfr_exp_t outer_highest = mpfr_get_emax();
  mpfr_set_emin(WideLimits::min_exponent - kExtendedDigits + 1);
  mpfr_set_emax(WideLimits::max_exponent);
  MPFR_DECL_INIT(result, kExtendedDigits);
  mpfr_subnormalize(result, compute(result), MPFR_RNDN);
  const long double value = mpfr_get_ld(result, MPFR_RNDN);
  mpfr_set_emin(outer_lowest);
  mpfr_set_emax(outer_highest);
  return value;
}

template <typename Operation>
long double combine(Operation operation, long double first, long double second) {
  return compute_as_extended([&](mpfr_ptr result) {
    MPFR_DECL_INIT(exact_first, kExtendedDigits);
    MPFR_DECL_INIT(exact_second, kExtendedDigits);
    mpfr_set_ld(exact_first, first, MPFR_RNDN);
    mpfr_set_ld(exact_second, second, MPFR_RNDN);
    return operation(result, exact_first, exact_second, MPFR_RNDN);
  });
}

}  // namespace

long double parse(const char* text, char** end, locale_t locale) {
  // The C library decides where the number ends, because MPFR accepts more notations.
  const long double wide = strtold_l(text, end, locale);
  if (wide == 0 || !std::isfinite(wide)) return wide;
  const std::string number(text, static_cast<std::size_t>(*end - text));
  const long double value = compute_as_extended([&number](mpfr_ptr result) {
    constexpr int kBaseByPrefix = 0;
    return mpfr_strtofr(result, number.c_str(), nullptr, kBaseByPrefix, MPFR_RNDN);
  });
  if (value == 0 || std::isinf(value)) errno = ERANGE;
  return value;
}

long double add(long double first, long double second) { return combine(mpfr_add, first, second); }

long double multiply(long double first, long double second) {
  return combine(mpfr_mul, first, second);
}

}  // namespace annulus::statemachine::kv::redis::emulated_extended
