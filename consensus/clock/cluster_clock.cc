#include "consensus/clock/cluster_clock.h"

#include <algorithm>
#include <array>
#include <cstdlib>

#include "consensus/clock/held_clock.h"

namespace annulus::consensus {
namespace {

/// A view that is ahead of the majority skips one millisecond in so many. That is more than a
/// steady clock gains while NTP corrects its machine, which chrony does by up to a twelfth.
constexpr std::int64_t kSlewPeriodMs = 8;

/// While this is set, ClusterClock::base_ is the ordered time itself.
bool clock_is_held = false;

}  // namespace

void hold_clock() { clock_is_held = true; }
bool is_clock_held() { return clock_is_held; }

void ClusterClock::learn_time(std::int64_t ordered_ms) {
  // Steady clocks tick at different moments. Without the 1, two clients would push each other ahead
  // by the rounding error each time.
  base_ = std::max(base_, clock_is_held ? ordered_ms : ordered_ms - host_.steady_us() / 1'000 - 1);
  is_ordered_clock_new_ &= ordered_ms == 0;
}

void ClusterClock::learn(std::int64_t ordered_ms, const ClockOffset& offset, Nanos now) {
  CHECK(!is_known_);
  learn_time(ordered_ms);
  offset_ = offset;
  first_read_at_ = std::min(first_read_at_, now);
}

void ClusterClock::on_offset_stored(const ClockOffset& offset) {
  offset_ = offset;
  needs_mark_ = false;
  excess_ms_ = 0;
}

void ClusterClock::learn_replica_time(std::int64_t calendar_ms, std::int64_t delay_ms) {
  const std::int64_t base = calendar_ms - host_.steady_us() / 1'000;
  replica_reading_ = ClockRange{base - 1, base + delay_ms + 1};
}

void ClusterClock::refresh(Nanos now) {
  poll_version_ = poll_.version();
  refresh_at_ = now + ClockPoll::kInterval;
  if (clock_is_held) {
    is_known_ = first_read_at_ != kNever;
    return;
  }
  majority_ = poll_.time();
  if (!poll_.has_acceptors()) {
    const ClockRange own{own_base(), own_base()};
    std::array readings{own, replica_reading_.value_or(own)};
    majority_ = majority_time(readings, readings.size());
  }
  if (!is_known_ && first_read_at_ != kNever) start_if_possible(now);
  poll_.set_hurried(!is_known_ && first_read_at_ != kNever);
  if (!is_known_) return;
  follow_majority();
  poll_.set_cluster_base(calendar_base());
}

/// The ordered clock pauses while no command comes, and only calendar clocks can tell for how long.
void ClusterClock::start_if_possible(Nanos now) {
  if (majority_.agreement == Agreement::kTooFewReadings) return;
  const ClockRange& range = majority_.range;
  const bool is_certain = majority_.agrees() && range.latest - range.earliest <= kClockPrecisionMs;
  if ((!is_certain || offset_.is_provisional) && now - first_read_at_ < kStartPatience) return;
  is_known_ = true;
  // A new clock has nothing to continue from, and one that cannot be marked would be moved by the
  // next client anyway. Both take the earliest reading, which expires no key early if any is right.
  const bool counts_downtime = majority_.agrees() || is_ordered_clock_new_ || !can_be_provisional();
  const bool moves_up = counts_downtime && !offset_.is_provisional;
  if (moves_up) base_ = std::max(base_, vouched_base() + offset_.ms);
  needs_mark_ =
      majority_.agreement != Agreement::kPrecise && !offset_.is_provisional && can_be_provisional();
  offset_.is_provisional |= needs_mark_;
}

/// A large difference is not followed, because all clocks may have been set wrongly.
void ClusterClock::follow_majority() {
  // Reading the time skips the milliseconds that are due, and an idle owner never reads it.
  now_ms();
  excess_ms_ = 0;
  if (!majority_.agrees() || offset_.is_provisional || is_wrong()) return;
  base_ = std::max(base_, vouched_base() + offset_.ms);
  excess_ms_ = std::max<std::int64_t>(majority_.range.distance_to(calendar_base()), 0);
  last_steady_ms_ = host_.steady_us() / 1'000;
}

/// It is rounded up, so that the view is not behind a calendar clock that it follows.
std::int64_t ClusterClock::own_base() const {
  const std::int64_t steady_us = host_.steady_us();
  return (host_.calendar_us() - steady_us) / 1'000 + 1;
}

/// This machine's clock is read without a round trip, so it refines a time that it confirms.
std::int64_t ClusterClock::vouched_base() const {
  const ClockRange& range = majority_.range;
  const std::int64_t own = own_base();
  const bool is_confirmed = majority_.agreement == Agreement::kPrecise &&
                            range.distance_to(own) == 0 &&
                            own - range.earliest <= kClockPrecisionMs;
  return is_confirmed ? own : range.earliest;
}

std::int64_t ClusterClock::now_ms() {
  if (!is_known_) return 0;
  const std::int64_t steady_ms = clock_is_held ? 0 : host_.steady_us() / 1'000;
  if (excess_ms_ != 0) [[unlikely]] {
    const std::int64_t skipped =
        std::min(excess_ms_, steady_ms / kSlewPeriodMs - last_steady_ms_ / kSlewPeriodMs);
    last_steady_ms_ = steady_ms;
    excess_ms_ -= skipped;
    base_ -= skipped;
  }
  return std::clamp<std::int64_t>(base_ + steady_ms, 1, kOrderedTimeMax);
}

std::int64_t ClusterClock::calendar_us() const {
  const std::int64_t own_us = host_.calendar_us();
  if (!is_known_) return own_us;
  // The ordered clock can be set beyond what fits into microseconds.
  const std::int64_t base = std::clamp(calendar_base(), -INT64_MAX / 4'000, INT64_MAX / 4'000);
  if (clock_is_held) return base * 1'000;
  const std::int64_t cluster_us = base * 1'000 + host_.steady_us();
  return std::abs(own_us - cluster_us) <= kClockPrecisionMs * 1'000 ? own_us : cluster_us;
}

std::int64_t ClusterClock::skew_ms() const {
  const std::int64_t skew = is_known_ && !clock_is_held ? own_base() - calendar_base() : 0;
  return std::abs(skew) > kClockToleranceMs ? skew : 0;
}

bool ClusterClock::is_wrong() const {
  return is_known_ && majority_.agrees() &&
         std::abs(majority_.range.distance_to(calendar_base())) > kClockToleranceMs;
}

ClusterClock::Support ClusterClock::recent_support() const {
  if (clock_is_held) return Support::kVouched;
  const MajorityTime recent = poll_.has_acceptors() ? poll_.recent_time() : majority_;
  if (recent.agreement == Agreement::kTooFewReadings) return Support::kUnknown;
  const bool is_near = std::abs(recent.range.distance_to(calendar_base())) <= kClockToleranceMs;
  return recent.agrees() && is_near ? Support::kVouched : Support::kDisputed;
}

std::optional<ClockOffset> ClusterClock::wanted_offset() const {
  if (needs_mark_) return offset_;
  if (!is_known_ || !offset_.is_provisional || !majority_.agrees()) return std::nullopt;
  const ClockOffset corrected = corrected_offset();
  return corrected != offset_ ? std::optional(corrected) : std::nullopt;
}

ClockOffset ClusterClock::corrected_offset() const {
  if (clock_is_held) return offset_;
  if (!majority_.agrees()) return {base_ - own_base(), offset_.is_provisional};
  // Absolute expiry times shift with the offset, so a negligible difference leaves it alone.
  const bool is_off = std::abs(majority_.range.distance_to(calendar_base())) > kClockPrecisionMs;
  const bool is_precise = majority_.agreement == Agreement::kPrecise;
  return {is_off ? base_ - vouched_base() : offset_.ms, offset_.is_provisional && !is_precise};
}

bool ClusterClock::needs_ticks() const {
  const bool is_in_doubt =
      majority_.agreement == Agreement::kNone || majority_.agreement == Agreement::kRough;
  return is_known_ && can_be_provisional() && (offset_.is_provisional || is_in_doubt);
}

}  // namespace annulus::consensus
