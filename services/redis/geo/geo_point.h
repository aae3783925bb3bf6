// Places on the earth, and how a sorted set holds them. As in Redis, the earth is a sphere, and a
// place's score interleaves the bits of its column and row in a grid of 2^26 by 2^26 cells.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace annulus::statemachine::kv::redis {

/// In degrees.
struct GeoPoint {
  static constexpr double kLongitudeMax = 180;
  static constexpr double kLatitudeMax = 85.05112878;

  double longitude = 0;
  double latitude = 0;

  /// The centre of a cell. Any score gives a valid point.
  static GeoPoint from_score(double score);

  bool is_valid() const;
  // These need a valid point.
  double score() const;
  /// The standard geohash, in 11 characters.
  std::string geohash() const;
  double meters_to(const GeoPoint& other) const;
};

/// The scores from `first` to before `end`.
struct ScoreInterval {
  double first;
  double end;
};

/// A circle or a box around a point.
struct GeoArea {
  GeoPoint centre;
  bool is_box = false;
  // Both are the radius of a circle. They may be infinite.
  double half_width_meters = 0;
  double half_height_meters = 0;

  /// The distance from the centre, or nothing if the point is outside.
  std::optional<double> meters_if_inside(const GeoPoint& point) const;
  /// A few disjoint intervals, in ascending order, that hold the scores of all points inside.
  std::vector<ScoreInterval> covering_scores() const;
};

}  // namespace annulus::statemachine::kv::redis
