#include "dataplane/link/congestion.h"

#include <cmath>
#include <utility>

namespace annulus::dataplane::links {
namespace {

constexpr Nanos kLowestPeriod = 10 * kSecond;
/// So many rounds above the target, with no empty path in between, show a standing queue.
constexpr std::uint32_t kStandingRounds = 5;
/// With shorter rounds than this, a needless cut is regained so soon that it needs no proof of a
/// queue.
constexpr Nanos kShortRoundTrip = 200 * kMicrosecond;
/// Drifting clocks can hide a forward queue that never empties, so at least this part of the whole
/// round trip's queueing counts as forward.
constexpr Nanos kForwardShareMin = 8;
/// Random loss of 5 % stays below this share; an overflowing queue does not.
constexpr float kSustainedLoss = 0.11F;
constexpr std::uint32_t kFirstPackets = 16;
/// A slow link exceeds any delay target with a single packet. Delay therefore never shrinks a
/// window below this share of the receiver's room, or below kFirstPackets if that is less.
constexpr std::uint32_t kRoomPerLeastWindow = 8;

}  // namespace

void RoundTrip::add(Nanos sample, Nanos now) {
  if (now >= period_ends_) {
    lowest_before_ = std::exchange(lowest_, kNever);
    period_ends_ = now + kLowestPeriod;
  }
  if (std::exchange(turn_at_, now) != now) {
    lowest_in_turn_before_ = std::exchange(lowest_in_turn_, sample);
  }
  lowest_in_turn_ = std::min(lowest_in_turn_, sample);
  confirmed_ = std::max(sample, lowest_in_turn_before_);
  lowest_ = std::min(lowest_, confirmed_);
  // One long stall of either host must not delay the probes that follow it.
  const Nanos bounded = std::min(sample, std::max(8 * smoothed_, 4 * kMillisecond));
  smoothed_ = std::exchange(measured_, true) ? smoothed_ + (bounded - smoothed_) / 8 : bounded;
}

// The forward part lies between none and all of the queueing. Moving the base only as far as those
// bounds require follows any offset, drift or jump of the two clocks.
Nanos ForwardDelay::add(std::uint32_t clock_difference, Nanos round_trip_queueing) {
  const auto measured = static_cast<std::int32_t>(clock_difference - base_);
  const Nanos forward = std::clamp<Nanos>(measured, 0, round_trip_queueing);
  base_ = clock_difference - static_cast<std::uint32_t>(forward);
  return std::max(forward, round_trip_queueing / kForwardShareMin);
}

CongestionWindow::CongestionWindow(std::uint32_t packet_cost)
    : packet_cost_(packet_cost), bytes_(kFirstPackets * packet_cost) {}

std::uint32_t CongestionWindow::least_bytes() const {
  return std::min(room_ / kRoomPerLeastWindow, kFirstPackets * packet_cost_);
}

// A small window has fewer samples in a round, and they often wait behind the bursts of a large
// one. It gets a higher target to make up for that, like the flow scaling of Swift.
Nanos CongestionWindow::delay_target(const RoundTrip& round_trip) const {
  const std::uint32_t first_bytes = kFirstPackets * packet_cost_;
  return queueing_target(round_trip.lowest()) +
         round_trip.lowest() / 4 * first_bytes / std::max(bytes_, first_bytes);
}

void CongestionWindow::shrink(double factor, std::uint32_t bytes_min) {
  const auto wanted = static_cast<std::uint32_t>(bytes_ * factor);
  bytes_ = std::min(bytes_, std::max({wanted, bytes_min, 2 * packet_cost_}));
  slow_start_ = false;
}

bool CongestionWindow::on_delay(Nanos queueing, const RoundTrip& round_trip, Nanos now) {
  lowest_in_round_ = std::min(lowest_in_round_, queueing);
  // A queue that builds up prolongs the round, so its end would show too late that growth is over.
  if (round_trip.smoothed() - round_trip.lowest() > delay_target(round_trip)) grew_quickly_ = false;
  if (now - round_began_ < round_trip.smoothed()) return false;
  round_began_ = now;
  const Nanos delay = std::exchange(lowest_in_round_, kNever);
  const bool limited = std::exchange(limited_, false);
  const bool lost = std::exchange(lost_in_round_, false);
  const Nanos target = delay_target(round_trip);
  const bool is_empty = delay < round_trip.empty_below();
  if (is_empty) late_rounds_ = 0;
  if (delay > target) late_rounds_ = std::min(late_rounds_ + 1, kStandingRounds);
  is_held_back_ = limited && !limits_only_bulk_ && delay > target;
  grew_quickly_ = false;
  if (draining_) return false;
  const std::uint32_t before = bytes_;
  const std::uint32_t bytes_max = kBulkDivisor * room_;
  if (lost && lost_share_ > kSustainedLoss) {
    shrink(0.5, 0);
  } else if (delay > target) {
    // Delay together with loss is a queue that overflows, which needs no further proof.
    const bool cuts_at_once = lost || round_trip.lowest() + delay < kShortRoundTrip;
    const std::uint32_t rounds_to_proof = cuts_at_once ? 0 : kStandingRounds - late_rounds_;
    // A window that is not used up would never regain what jitter takes from it.
    if (!limited && rounds_to_proof != 0) return false;
    const double cut_max = 0.5 / (1U << rounds_to_proof);
    const double excess =
        static_cast<double>(delay - target) / static_cast<double>(delay + round_trip.lowest());
    // Compilers may or may not fuse 1 - 0.8 * excess, and a simulated run must not depend on that.
    shrink(std::max(1 - cut_max, std::fma(-0.8, excess, 1)), least_bytes());
  } else if (limited && bytes_ < bytes_max) {
    // Equal steps near the target let competing links converge on equal shares.
    grew_quickly_ = is_empty || bytes_ + bytes_ / 4 <= before_drain_;
    const std::uint32_t quick = slow_start_ ? bytes_ : bytes_ / 4;
    bytes_ += grew_quickly_ ? std::max(quick, packet_cost_) : packet_cost_;
    bytes_ = std::min(bytes_, bytes_max);
  }
  const bool is_congested = bytes_ < before && (lost || late_rounds_ == kStandingRounds);
  if (is_congested || bytes_ + bytes_ / 4 > before_drain_) before_drain_ = 0;
  return bytes_ < before;
}

// The half that a drain takes comes back within three rounds. All at once, it would be a burst.
void CongestionWindow::set_draining(bool draining) {
  if (std::exchange(draining_, draining) == draining) return;
  if (draining) {
    before_drain_ = bytes_;
    shrink(0.5, least_bytes());
    withheld_ = std::min(least_bytes(), bytes_ - 2 * packet_cost_);
    bytes_ -= withheld_;
  } else {
    bytes_ += withheld_;
  }
}

}  // namespace annulus::dataplane::links
