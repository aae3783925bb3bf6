#include "dataplane/link/drain_schedule.h"

#include <algorithm>
#include <bit>
#include <cstdlib>
#include <utility>

namespace annulus::dataplane::links {
namespace {

/// A drain takes about three round trips at half speed, so this spacing keeps its cost near 2 %.
constexpr Nanos kLowestPerTick = 100;
/// Ticks come sooner while the round trip is far above the lowest, which may then be outdated.
constexpr Nanos kSmoothedPerTick = 16;
constexpr Nanos kTickPeriodMin = Nanos{1} << 26;  // 67 ms
constexpr Nanos kTickPeriodMax = Nanos{1} << 31;  // Packets carry 32 bits of a clock.

/// Periods are powers of two, so links with different round trips still share ticks.
Nanos tick_period(const RoundTrip& round_trip) {
  const Nanos wanted = std::max({kLowestPerTick * round_trip.lowest(),
                                 kSmoothedPerTick * round_trip.smoothed(), kTickPeriodMin});
  return std::bit_ceil(static_cast<std::uint32_t>(std::min(wanted, kTickPeriodMax)));
}

/// Stores the clock's new reading, and returns whether it has passed a multiple of `period`.
bool has_ticked(std::uint32_t& last_reading, std::uint32_t reading, Nanos period) {
  return (std::exchange(last_reading, reading) ^ reading) >= period;
}

}  // namespace

bool DrainSchedule::is_needed(Nanos period, Nanos now) const {
  if (evidence_ != Evidence::kNone) return true;
  // A lowest round trip that has just moved may still include a queue, which then looks empty.
  return now < held_back_until_ && (now - empty_at_ > period / 2 || now - moved_at_ < 2 * period);
}

void DrainSchedule::count_drain(bool at_sender_tick, bool at_receiver_tick) {
  if (at_sender_tick && evidence_ == Evidence::kBothTicks) evidence_ = Evidence::kWholePeriod;
  if (at_sender_tick && evidence_ == Evidence::kNone) evidence_ = Evidence::kSenderTick;
  if (at_receiver_tick && evidence_ == Evidence::kSenderTick) evidence_ = Evidence::kBothTicks;
}

void DrainSchedule::end_drain(RoundTrip& round_trip, Nanos now) {
  drain_until_ = kNever;
  drained_at_ = now;
  if (evidence_ != Evidence::kWholePeriod) return;
  evidence_ = Evidence::kNone;
  // If the drains shortened the round trip, then the path is full, and the window is large enough.
  if (lowest_between_drains_ - lowest_ <= queueing_target(lowest_)) {
    round_trip.raise_lowest(lowest_);
  }
}

bool DrainSchedule::update(RoundTrip& round_trip, bool is_held_back, std::uint32_t receiver_clock,
                           Nanos now) {
  const Nanos sample = round_trip.confirmed();
  const Nanos queueing = sample - round_trip.lowest();
  const Nanos period = tick_period(round_trip);
  if (is_held_back) held_back_until_ = now + period;
  if (queueing < round_trip.empty_below()) empty_at_ = now;
  if (std::abs(round_trip.lowest() - moved_to_) > round_trip.empty_below()) {
    moved_at_ = now;
    moved_to_ = round_trip.lowest();
  }
  if (queueing <= queueing_target(round_trip.lowest())) evidence_ = Evidence::kNone;
  if (evidence_ == Evidence::kNone) lowest_ = lowest_between_drains_ = kNever;
  lowest_ = std::min(lowest_, sample);
  // An eighth of a period is at least two round trips, in which a queue forms again.
  if (drain_until_ == kNever && now - drained_at_ > period / 8) {
    lowest_between_drains_ = std::min(lowest_between_drains_, sample);
  }

  const bool at_sender_tick = has_ticked(sender_clock_, static_cast<std::uint32_t>(now), period);
  const bool at_receiver_tick = has_ticked(receiver_clock_, receiver_clock, period);
  if ((at_sender_tick || at_receiver_tick) && is_needed(period, now)) {
    count_drain(at_sender_tick, at_receiver_tick);
    // One round trip empties the queue, and the packets of the next two measure the path.
    drain_until_ = now + 2 * round_trip.smoothed();
  } else if (now - sample >= drain_until_) {
    end_drain(round_trip, now);
  }
  return drain_until_ != kNever;
}

}  // namespace annulus::dataplane::links
