#include "services/redis/geo/trigonometry.h"

#include <array>
#include <cmath>
#include <cstddef>
#include <numbers>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr double kHalfPi = std::numbers::pi / 2;
/// What the true value has more than kHalfPi.
constexpr double kHalfPiRest = 6.123233995736766e-17;

/// The coefficients of a series whose first one is 1. `ratio(n)` is the nth over the one before.
template <std::size_t kTerms, typename Ratio>
constexpr std::array<double, kTerms> series_of(const Ratio& ratio) {
  std::array<double, kTerms> coefficients{1};
  for (std::size_t n = 1; n < kTerms; ++n) {
    coefficients[n] = coefficients[n - 1] * ratio(static_cast<double>(n));
  }
  return coefficients;
}

// These Taylor series are in the square of the argument. They have enough terms for a quarter of
// pi, and the last one for a half.
constexpr auto kSineSeries = series_of<10>([](double n) { return -1 / (2 * n * (2 * n + 1)); });
constexpr auto kCosineSeries = series_of<10>([](double n) { return -1 / (2 * n * (2 * n - 1)); });
constexpr auto kArcsineSeries =
    series_of<26>([](double n) { return (2 * n - 1) * (2 * n - 1) / (2 * n * (2 * n + 1)); });

template <std::size_t kTerms>
double sum_series(const std::array<double, kTerms>& coefficients, double argument) {
  count_work(100);
  const double square = argument * argument;
  double sum = 0;
  for (std::size_t n = kTerms; n > 0; --n) sum = sum * square + coefficients[n - 1];
  return sum;
}

}  // namespace

double sine(double radians) {
  double angle = std::abs(radians);
  if (angle > 3 * kHalfPi / 2) angle = (2 * kHalfPi - angle) + 2 * kHalfPiRest;
  const double magnitude = angle <= kHalfPi / 2
                               ? angle * sum_series(kSineSeries, angle)
                               : sum_series(kCosineSeries, (kHalfPi - angle) + kHalfPiRest);
  return std::copysign(magnitude, radians);
}

double cosine(double radians) {
  const double angle = std::abs(radians);
  if (angle <= kHalfPi / 2) return sum_series(kCosineSeries, angle);
  return sine((kHalfPi - angle) + kHalfPiRest);
}

double arcsine(double value) {
  if (value <= 0.5) return value * sum_series(kArcsineSeries, value);
  const double reduced = std::sqrt((1 - value) / 2);
  return kHalfPi - (2 * reduced * sum_series(kArcsineSeries, reduced) - kHalfPiRest);
}

}  // namespace annulus::statemachine::kv::redis
