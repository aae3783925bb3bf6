#include "services/redis/geo/geo_point.h"

#include <algorithm>
#include <cmath>
#include <numbers>

#include "services/redis/geo/trigonometry.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr double kEarthRadiusMeters = 6372797.560856;
constexpr double kRadiansPerDegree = std::numbers::pi / 180;
constexpr unsigned kGridBits = 26;
constexpr double kGridCells = 1U << kGridBits;

/// The column or row of a coordinate between `-most` and `most`. As in Redis, `most` itself lies in
/// an extra one behind the last.
std::uint32_t grid_line_of(double degrees, double most) {
  return static_cast<std::uint32_t>((degrees + most) / (2 * most) * kGridCells);
}

double middle_of_grid_line(std::uint32_t line, double most) {
  const auto edge = [most](double at) { return at / kGridCells * (2 * most) - most; };
  return std::min((edge(line) + edge(line + 1.0)) / 2, most);
}

std::uint64_t interleave(std::uint64_t column, std::uint64_t row) {
  std::uint64_t cell = 0;
  for (unsigned bit = 0; bit <= kGridBits; ++bit) {
    cell |= ((column >> bit & 1U) << 1U | (row >> bit & 1U)) << (2 * bit);
  }
  return cell;
}

std::uint32_t even_bits_of(std::uint64_t cell) {
  std::uint64_t line = 0;
  for (unsigned bit = 0; bit <= kGridBits; ++bit) line |= (cell >> (2 * bit) & 1U) << bit;
  return static_cast<std::uint32_t>(line);
}

double meters_along_meridian(const GeoPoint& a, const GeoPoint& b) {
  return kEarthRadiusMeters *
         std::abs(b.latitude * kRadiansPerDegree - a.latitude * kRadiansPerDegree);
}

/// The columns or rows between two coordinates. Those may lie outside the grid.
struct GridLines {
  GridLines(double low, double high, double most)
      : first(grid_line_of(std::max(low, -most), most)),
        last(grid_line_of(std::min(high, most), most)) {}

  /// By how many bits the grid must get coarser, so that they are at most three.
  unsigned coarsening() const {
    unsigned bits = 0;
    while ((last >> bits) - (first >> bits) > 2) ++bits;
    return bits;
  }

  std::uint32_t first;
  std::uint32_t last;
};

/// By how many degrees the longitude can differ within a distance, up to a given latitude.
double longitude_reach(double meters, double latitude_max) {
  const double half_angle = std::min(meters / kEarthRadiusMeters, std::numbers::pi) / 2;
  const double ratio = sine(half_angle) / cosine(latitude_max * kRadiansPerDegree);
  return 2 * arcsine(std::min(ratio, 1.0)) / kRadiansPerDegree;
}

}  // namespace

GeoPoint GeoPoint::from_score(double score) {
  const auto cell = static_cast<std::uint64_t>(std::clamp(score, 0.0, 0x1p63));
  return {middle_of_grid_line(even_bits_of(cell >> 1U), kLongitudeMax),
          middle_of_grid_line(even_bits_of(cell), kLatitudeMax)};
}

bool GeoPoint::is_valid() const {
  return std::abs(longitude) <= kLongitudeMax && std::abs(latitude) <= kLatitudeMax;
}

double GeoPoint::score() const {
  return static_cast<double>(
      interleave(grid_line_of(longitude, kLongitudeMax), grid_line_of(latitude, kLatitudeMax)));
}

std::string GeoPoint::geohash() const {
  constexpr std::string_view kDigits = "0123456789bcdefghjkmnpqrstuvwxyz";
  const std::uint64_t cell =
      interleave(grid_line_of(longitude, kLongitudeMax), grid_line_of(latitude, 90));
  std::string text;
  for (unsigned rest = 2 * kGridBits; rest >= 5; rest -= 5)
    text += kDigits[cell >> (rest - 5) & 31U];
  return text + '0';
}

/// This is the haversine formula.
double GeoPoint::meters_to(const GeoPoint& other) const {
  const double across =
      sine((other.longitude * kRadiansPerDegree - longitude * kRadiansPerDegree) / 2);
  if (across == 0) return meters_along_meridian(*this, other);
  const double from = latitude * kRadiansPerDegree;
  const double to = other.latitude * kRadiansPerDegree;
  const double along = sine((to - from) / 2);
  const double haversine = along * along + cosine(from) * cosine(to) * across * across;
  return 2 * kEarthRadiusMeters * arcsine(std::sqrt(std::min(haversine, 1.0)));
}

std::optional<double> GeoArea::meters_if_inside(const GeoPoint& point) const {
  if (is_box && (meters_along_meridian(point, centre) > half_height_meters ||
                 point.meters_to({centre.longitude, point.latitude}) > half_width_meters)) {
    return std::nullopt;
  }
  const double meters = centre.meters_to(point);
  if (!is_box && meters > half_width_meters) return std::nullopt;
  return meters;
}

std::vector<ScoreInterval> GeoArea::covering_scores() const {
  constexpr double kMarginDegrees = 1e-5;  // It is far above all rounding errors.
  constexpr double kEast = GeoPoint::kLongitudeMax;
  const double up = half_height_meters / kEarthRadiusMeters / kRadiansPerDegree + kMarginDegrees;
  const double latitude_max = std::min(std::abs(centre.latitude) + up, GeoPoint::kLatitudeMax);
  const double aside = longitude_reach(half_width_meters, latitude_max) + kMarginDegrees;
  const double west = centre.longitude - aside;
  const double east = centre.longitude + aside;

  const GridLines rows(centre.latitude - up, centre.latitude + up, GeoPoint::kLatitudeMax);
  std::vector<GridLines> strips{{west, east, kEast}};
  if (west <= -kEast) strips.emplace_back(west + 2 * kEast, kEast, kEast);
  if (east >= kEast) strips.emplace_back(-kEast, east - 2 * kEast, kEast);
  unsigned bits = rows.coarsening();
  for (const GridLines& columns : strips) bits = std::max(bits, columns.coarsening());

  std::vector<std::uint64_t> cells;
  for (const GridLines& columns : strips) {
    for (std::uint32_t column = columns.first >> bits; column <= columns.last >> bits; ++column) {
      for (std::uint32_t row = rows.first >> bits; row <= rows.last >> bits; ++row) {
        cells.push_back(interleave(column, row));
      }
    }
  }
  std::sort(cells.begin(), cells.end());
  std::vector<ScoreInterval> intervals;
  for (const std::uint64_t cell : cells) {
    const auto first = static_cast<double>(cell << (2 * bits));
    if (intervals.empty() || intervals.back().end < first) intervals.push_back({first, first});
    intervals.back().end = static_cast<double>((cell + 1) << (2 * bits));
  }
  return intervals;
}

}  // namespace annulus::statemachine::kv::redis
