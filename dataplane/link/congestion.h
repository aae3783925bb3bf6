// Round-trip measurement and the congestion window for one receiver of a link.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::dataplane::links {

/// Samples come from echoed send times, which name the very transmission that arrived. A repair
/// therefore cannot inflate them.
class RoundTrip {
 public:
  void add(Nanos sample, Nanos now);

  /// Replaces the initial guess by another receiver's measurement.
  void guess_from(const RoundTrip& other) { smoothed_ = other.smoothed_; }

  bool measured() const { return measured_; }
  Nanos smoothed() const { return smoothed_; }
  /// The lowest sample of the last 10 to 20 seconds: the round trip without queues.
  Nanos lowest() const { return std::min({lowest_, lowest_before_, smoothed_}); }
  /// How long the receiver may wait for traffic on which its acknowledgement can ride.
  Nanos ack_within() const {
    return std::clamp(2 * smoothed_, 40 * kMicrosecond, 2 * kMillisecond);
  }
  /// How long the sender waits for an acknowledgement before its first probe.
  Nanos probe_after(bool ack_may_wait) const {
    return std::max(2 * smoothed_, 20 * kMicrosecond) + (ack_may_wait ? ack_within() : 0);
  }

 private:
  Nanos smoothed_ = kMillisecond;
  Nanos lowest_ = kNever;
  Nanos lowest_before_ = kNever;
  Nanos period_ends_ = 0;
  bool measured_ = false;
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
/// round trip, by the lowest delay of that round, so only a standing queue shrinks it. Sporadic
/// loss leaves it alone, and sustained loss halves it.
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
  void on_limited() { limited_ = true; }
  void on_delivered() { lost_share_ -= lost_share_ / kLossMemory; }
  void on_lost() {
    lost_share_ += (1 - lost_share_) / kLossMemory;
    lost_in_round_ = true;
  }
  /// Takes the queueing delay that one acknowledgement showed. Returns whether the window shrank.
  bool on_delay(Nanos queueing, const RoundTrip& round_trip, Nanos now);

 private:
  /// The share of lost packets is averaged over about this many.
  static constexpr float kLossMemory = 128;

  /// Bulk frames use one part in so many of the window. Competing links converge on equal windows,
  /// so a state transfer takes about a fifth of a contended path and all of an idle one.
  static constexpr std::uint32_t kBulkDivisor = 4;

  void shrink(double factor, std::uint32_t bytes_min);

  std::uint32_t packet_cost_;
  std::uint32_t room_ = UINT32_MAX / kBulkDivisor;
  std::uint32_t bytes_;
  bool slow_start_ = true;
  float lost_share_ = 0;
  Nanos round_began_ = 0;
  Nanos lowest_in_round_ = kNever;
  bool limited_ = false;
  bool lost_in_round_ = false;
};

}  // namespace annulus::dataplane::links
