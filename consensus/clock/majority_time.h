// Computes the time that a majority of some clocks vouch for. A time is given by its *base*: the
// calendar time minus this machine's steady clock, in ms. A base stays the same as time passes, so
// readings that were taken at different moments can be compared.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

namespace annulus::consensus {

/// Clocks that are further apart than this disagree.
constexpr std::int64_t kClockToleranceMs = 10'000;
/// Clocks that are at most this far apart show the same time.
constexpr std::int64_t kClockPrecisionMs = 50;

/// The range of bases that one reading allows. It is as wide as the reading's round trip was long.
struct ClockRange {
  std::int64_t earliest = 0;
  std::int64_t latest = 0;

  /// Returns how far `base` lies after the range, or a negative distance if it lies before it.
  std::int64_t distance_to(std::int64_t base) const {
    if (base < earliest) return base - earliest;
    return base > latest ? base - latest : 0;
  }
};

/// Each value implies what the ones before it have.
enum class Agreement : std::uint8_t {
  kTooFewReadings,
  kNone,     // A majority was read, but no majority is within kClockToleranceMs.
  kRough,    // A majority agrees, but one wrong clock among it leaves the exact time open.
  kPrecise,  // The time is certain to within kClockPrecisionMs and the readings' round trips.
};

struct MajorityTime {
  Agreement agreement = Agreement::kTooFewReadings;
  /// If a majority agrees, one majority says that it is at least `earliest`, and one that it is at
  /// most `latest`. Wrong clocks that are no majority therefore cannot move the right time out of
  /// this range. With Agreement::kNone, the range covers all readings.
  ClockRange range{};

  bool agrees() const { return agreement >= Agreement::kRough; }
};

/// `readings` has at most one entry for each clock, and is reordered. `majority` is more than half
/// of all clocks, including those that were not read.
MajorityTime majority_time(std::span<ClockRange> readings, std::size_t majority);

}  // namespace annulus::consensus
