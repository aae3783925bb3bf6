#include "consensus/clock/majority_time.h"

#include <algorithm>

#include "dataplane/result.h"

namespace annulus::consensus {
namespace {

/// Returns the readings that belong to some majority that agrees. `sorted` ascends by `earliest`.
std::span<ClockRange> agreeing_readings(std::span<ClockRange> sorted, std::size_t majority) {
  std::size_t begin = sorted.size();
  std::size_t end = 0;
  for (std::size_t first = 0; first + majority <= sorted.size(); ++first) {
    const std::span<ClockRange> group = sorted.subspan(first, majority);
    const std::int64_t lowest = std::ranges::min(group, {}, &ClockRange::latest).latest;
    if (group.back().earliest - lowest > kClockToleranceMs) continue;
    begin = std::min(begin, first);
    end = first + majority;
  }
  return begin < end ? sorted.subspan(begin, end - begin) : std::span<ClockRange>();
}

}  // namespace

MajorityTime majority_time(std::span<ClockRange> readings, std::size_t majority) {
  CHECK(readings.size() < 2 * majority);
  if (readings.size() < majority) return {};
  std::ranges::sort(readings, {}, &ClockRange::earliest);
  const std::span<ClockRange> agreeing = agreeing_readings(readings, majority);
  if (agreeing.empty()) {
    const std::int64_t latest = std::ranges::max(readings, {}, &ClockRange::latest).latest;
    return {Agreement::kNone, {readings.front().earliest, latest}};
  }
  // A majority of the readings lies at or after `low`, and a majority at or before `high`.
  const std::size_t low = agreeing.size() - majority;
  const std::size_t high = majority - 1;
  const std::int64_t earliest = agreeing[low].earliest;
  const std::int64_t high_earliest = agreeing[high].earliest;
  std::ranges::sort(agreeing, {}, &ClockRange::latest);
  // A long round trip widens the range too, but is no sign of a wrong clock.
  const bool is_precise = high_earliest - agreeing[low].latest <= kClockPrecisionMs;
  return {is_precise ? Agreement::kPrecise : Agreement::kRough, {earliest, agreeing[high].latest}};
}

}  // namespace annulus::consensus
