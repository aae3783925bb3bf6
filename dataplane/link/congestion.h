// Round-trip measurement and the congestion window for one receiver of a link.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::dataplane::links {

/// The queueing delay that a link accepts. The constant is 25 full packets at 10 Gbit/s.
constexpr Nanos queueing_target(Nanos lowest_round_trip) {
  return 30 * kMicrosecond + lowest_round_trip / 4;
}

/// The longest that a receiver holds an acknowledgement back.
constexpr Nanos kAckWithinMax = 2 * kMillisecond;

/// Samples come from echoed send times, which name the very transmission that arrived. A repair
/// therefore cannot inflate them.
class RoundTrip {
 public:
  RoundTrip() = default;
  /// Where nodes may sleep, an acknowledgement of its own costs two wake-ups. So it waits as long
  /// as it may, and a lost last packet is repaired that much later.
  explicit RoundTrip(bool may_sleep) : may_sleep_(may_sleep) {}

  void add(Nanos sample, Nanos now);

  /// Replaces the initial guess by another receiver's measurement.
  void guess_from(const RoundTrip& other) { smoothed_ = other.smoothed_; }

  /// The path has become longer, so that earlier samples no longer count.
  void raise_lowest(Nanos lowest) { lowest_ = lowest_before_ = lowest; }

  bool measured() const { return measured_; }
  Nanos smoothed() const { return smoothed_; }
  /// The last sample, or that of the turn before if it was higher. A core reads its clock once per
  /// turn, so one that is descheduled during a turn takes samples that are too low.
  Nanos confirmed() const { return confirmed_; }
  /// The round trip without queues: the lowest confirmed sample of the last 10 to 20 seconds.
  Nanos lowest() const { return std::min({lowest_, lowest_before_, smoothed_}); }
  /// With less queueing delay than this, the path counts as empty.
  Nanos empty_below() const { return queueing_target(lowest()) / 4; }
  /// How long the receiver may wait for traffic on which its acknowledgement can ride.
  Nanos ack_within() const {
    return may_sleep_ ? kAckWithinMax : std::clamp(2 * smoothed_, 40 * kMicrosecond, kAckWithinMax);
  }
  /// How long the sender waits for an acknowledgement before its first probe.
  Nanos probe_after(bool ack_may_wait) const {
    const Nanos held = ack_within() + (may_sleep_ ? kSleeperLateBy : 0);
    return std::max(2 * smoothed_, 20 * kMicrosecond) + (ack_may_wait ? held : 0);
  }

 private:
  /// The timers of a core that sleeps may be this late; see CoreLoop.
  static constexpr Nanos kSleeperLateBy = 500 * kMicrosecond;

  Nanos smoothed_ = kMillisecond;
  Nanos lowest_ = kNever;
  Nanos lowest_before_ = kNever;
  Nanos period_ends_ = 0;
  Nanos confirmed_ = 0;
  Nanos turn_at_ = 0;
  Nanos lowest_in_turn_ = 0;
  Nanos lowest_in_turn_before_ = 0;
  bool measured_ = false;
  bool may_sleep_ = false;
};

/// Tells the queueing on the way to a receiver from that on the way back. A coordinator's port is
/// full in both directions, and a link must not slow down for the queue that only its
/// acknowledgements cross.
class ForwardDelay {
 public:
  /// `clock_difference` is the receiver's clock when it read a packet, less the sender's clock when
  /// it sent it. `round_trip_queueing` is the queueing in both directions together. Returns the
  /// forward part.
  Nanos add(std::uint32_t clock_difference, Nanos round_trip_queueing);

 private:
  std::uint32_t base_ = 0;  // The clock difference of a packet that met no queue.
};

/// A window in bytes, driven by queueing delay as in Swift (SIGCOMM 2020). It changes once per
/// round trip, by the lowest delay of that round. Jitter lasts a round or two and a queue stays, so
/// cuts begin small and double with each round. Sporadic loss leaves the window alone, and
/// sustained loss halves it.
class CongestionWindow {
 public:
  /// `packet_cost` is what one full packet takes of the window.
  explicit CongestionWindow(std::uint32_t packet_cost);

  /// The window for ordinary frames, or the smaller one with which bulk frames yield to them.
  /// Neither exceeds the receiver's room.
  std::uint32_t bytes(bool bulk) const {
    return std::min(room_, bulk ? std::max(bytes_ / kBulkDivisor, 2 * packet_cost_) : bytes_);
  }
  std::uint32_t packet_cost() const { return packet_cost_; }
  /// Takes the share of its queue that the receiver grants to this link.
  void set_room(std::uint32_t bytes) { room_ = std::max(bytes, 2 * packet_cost_); }

  /// The sender had data that this window kept it from sending. Only such a window grows.
  void on_limited(bool bulk) {
    limits_only_bulk_ = bulk && (limits_only_bulk_ || !limited_);
    limited_ = true;
  }
  void on_delivered() {
    lost_share_ = lost_share_ < kLostShareMin ? 0 : lost_share_ - lost_share_ / kLossMemory;
  }
  void on_lost() {
    lost_share_ += (1 - lost_share_) / kLossMemory;
    lost_in_round_ = true;
  }
  /// A packet that was counted as lost has arrived after all.
  void on_spurious_loss() { lost_share_ = std::max(lost_share_ - 1 / kLossMemory, 0.0F); }
  /// Takes the queueing delay that one acknowledgement showed. Returns whether the window shrank.
  bool on_delay(Nanos queueing, const RoundTrip& round_trip, Nanos now);
  /// A drain halves the window, and keeps it smaller still while it lasts. See DrainSchedule.
  void set_draining(bool draining);

  bool is_draining() const { return draining_; }
  /// Whether the last round had too much delay while ordinary frames waited. Bulk frames do not
  /// count: their window is so small then that a drain would prove nothing.
  bool is_held_back() const { return is_held_back_; }
  /// Whether the window is small only for the moment, because it drains or is growing quickly.
  bool will_open() const { return draining_ || (grew_quickly_ && bytes_ < room_); }

 private:
  /// The share of lost packets is averaged over about this many.
  static constexpr float kLossMemory = 128;
  /// A share that went on falling would stay subnormal, and x86 is very slow with such numbers.
  static constexpr float kLostShareMin = 1e-12F;

  /// Bulk frames use one part in so many of the window. Competing links converge on equal windows,
  /// so a state transfer takes about a fifth of a contended path and all of an idle one.
  static constexpr std::uint32_t kBulkDivisor = 4;

  std::uint32_t least_bytes() const;
  Nanos delay_target(const RoundTrip& round_trip) const;
  void shrink(double factor, std::uint32_t bytes_min);

  std::uint32_t packet_cost_;
  std::uint32_t room_ = UINT32_MAX / kBulkDivisor;
  std::uint32_t bytes_;
  bool slow_start_ = true;
  float lost_share_ = 0;
  Nanos round_began_ = 0;
  Nanos lowest_in_round_ = kNever;
  bool limited_ = false;
  bool limits_only_bulk_ = false;  // In the last round in which it limited the sender.
  bool lost_in_round_ = false;
  std::uint32_t late_rounds_ = 0;  // Rounds above the target since the path was last empty.
  bool is_held_back_ = false;
  bool grew_quickly_ = false;
  bool draining_ = false;
  std::uint32_t before_drain_ = 0;  // The size to regain quickly, or 0.
  std::uint32_t withheld_ = 0;      // What the window gets back after the drain.
};

}  // namespace annulus::dataplane::links
