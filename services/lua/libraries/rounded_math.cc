#include "services/lua/libraries/rounded_math.h"

#include <cmath>
#include <limits>

namespace annulus::statemachine::kv::redis::lua {
namespace {

using DoubleLimits = std::numeric_limits<double>;

/// MPFR keeps constants such as pi for each thread, and does not free them when that ends.
struct MpfrCacheOwner {
  ~MpfrCacheOwner() { mpfr_free_cache2(MPFR_FREE_LOCAL_CACHE); }
};

/// `compute(result, first, second, rounding)` is called with the precision and range of a double.
template <typename Compute>
double compute_as_double(Machine& machine, const Compute& compute, double first, double second) {
  constexpr std::uint64_t kMpfrPrice = 500;
  machine.charge(kMpfrPrice);
  thread_local const MpfrCacheOwner cache_owner;
  // The range belongs to the thread, which a program that embeds Annulus may use for MPFR too.
  const mpfr_exp_t outer_lowest = mpfr_get_emin();
  const mpfr_exp_t outer_highest = mpfr_get_emax();
  mpfr_set_emin(DoubleLimits::min_exponent - DoubleLimits::digits + 1);
  mpfr_set_emax(DoubleLimits::max_exponent);
  MPFR_DECL_INIT(exact_first, DoubleLimits::digits);
  MPFR_DECL_INIT(exact_second, DoubleLimits::digits);
  MPFR_DECL_INIT(result, DoubleLimits::digits);
  mpfr_set_d(exact_first, first, MPFR_RNDN);
  mpfr_set_d(exact_second, second, MPFR_RNDN);
  const int direction = compute(result, exact_first, exact_second, MPFR_RNDN);
  mpfr_subnormalize(result, direction, MPFR_RNDN);
  const double value = mpfr_get_d(result, MPFR_RNDN);
  mpfr_set_emin(outer_lowest);
  mpfr_set_emax(outer_highest);
  // Scripts can see the sign of a NaN, which MPFR leaves open. This is the one that 0/0 gives.
  return std::isnan(value) ? -DoubleLimits::quiet_NaN() : value;
}

}  // namespace

double rounded_result(Machine& machine, UnaryMpfrFunction function, double argument) {
  const auto compute = [function](mpfr_ptr result, mpfr_srcptr first, mpfr_srcptr /*second*/,
                                  mpfr_rnd_t mode) { return function(result, first, mode); };
  return compute_as_double(machine, compute, argument, 0);
}

double rounded_atan2(Machine& machine, double y, double x) {
  return compute_as_double(machine, mpfr_atan2, y, x);
}

/// Squares and powers of two are common in loops, and IEEE 754 defines them exactly.
double rounded_power(Machine& machine, double base, double exponent) {
  if (exponent == 2) return base * base;
  if (base == 2 && std::abs(exponent) < DoubleLimits::max_exponent &&
      exponent == std::floor(exponent)) {
    return std::ldexp(1.0, static_cast<int>(exponent));
  }
  return compute_as_double(machine, mpfr_pow, base, exponent);
}

}  // namespace annulus::statemachine::kv::redis::lua
