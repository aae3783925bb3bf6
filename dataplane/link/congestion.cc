#include "dataplane/link/congestion.h"

#include <cmath>
#include <utility>

namespace annulus::dataplane::links {
namespace {

constexpr Nanos kLowestPeriod = 10 * kSecond;
/// The queueing delay that a link accepts: 25 full packets at 10 Gbit/s.
constexpr Nanos kDelayTarget = 30 * kMicrosecond;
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
  lowest_ = std::min(lowest_, sample);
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

void CongestionWindow::shrink(double factor, std::uint32_t bytes_min) {
  const auto wanted = static_cast<std::uint32_t>(bytes_ * factor);
  bytes_ = std::min(bytes_, std::max({wanted, bytes_min, 2 * packet_cost_}));
  slow_start_ = false;
}

bool CongestionWindow::on_delay(Nanos queueing, const RoundTrip& round_trip, Nanos now) {
  lowest_in_round_ = std::min(lowest_in_round_, queueing);
  if (now - round_began_ < round_trip.smoothed()) return false;
  round_began_ = now;
  const Nanos delay = std::exchange(lowest_in_round_, kNever);
  const bool limited = std::exchange(limited_, false);
  const bool lost = std::exchange(lost_in_round_, false);
  const Nanos target = kDelayTarget + round_trip.lowest() / 4;
  const std::uint32_t before = bytes_;
  const std::uint32_t bytes_max = kBulkDivisor * room_;
  if (lost && lost_share_ > kSustainedLoss) {
    shrink(0.5, 0);
  } else if (delay > target) {
    const double excess =
        static_cast<double>(delay - target) / static_cast<double>(delay + round_trip.lowest());
    // Compilers may or may not fuse 1 - 0.8 * excess, and a simulated run must not depend on that.
    shrink(std::max(0.5, std::fma(-0.8, excess, 1)),
           std::min(room_ / kRoomPerLeastWindow, kFirstPackets * packet_cost_));
  } else if (limited && bytes_ < bytes_max) {
    // Equal steps near the target let competing links converge on equal shares.
    const std::uint32_t quick = slow_start_ ? bytes_ : bytes_ / 4;
    bytes_ += delay < target / 4 ? std::max(quick, packet_cost_) : packet_cost_;
    bytes_ = std::min(bytes_, bytes_max);
  }
  return bytes_ < before;
}

}  // namespace annulus::dataplane::links
