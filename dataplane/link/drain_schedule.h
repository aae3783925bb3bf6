// Tells a standing queue from a path that has changed its length. Both look alike until the queue
// is empty, so a link that delay holds back drains its packets from the queue now and then, and
// measures the round trip again (as ProbeRTT does in BBR). Each Recipient has one schedule.
#pragma once

#include <cstdint>

#include "dataplane/link/congestion.h"

namespace annulus::dataplane::links {

/// A queue empties only if all its links drain at once. They therefore drain at ticks of the
/// receiver's clock, which all links into one port share, and at ticks of the sender's clock, which
/// all links out of one port share. The path counts as longer only if the round trip stays above
/// its target for a whole period, in which every other link on the path has drained as well.
class DrainSchedule {
 public:
  /// Call it after each sample of `round_trip`, whose lowest() it raises if the path is longer.
  /// `is_held_back` says that delay keeps the window below what the sender wants. Returns whether
  /// the link should be draining.
  bool update(RoundTrip& round_trip, bool is_held_back, std::uint32_t receiver_clock, Nanos now);

 private:
  /// The drains since the round trip was last within its target.
  enum class Evidence : std::uint8_t { kNone, kSenderTick, kBothTicks, kWholePeriod };

  bool is_needed(Nanos period, Nanos now) const;
  void count_drain(bool at_sender_tick, bool at_receiver_tick);
  void end_drain(RoundTrip& round_trip, Nanos now);

  std::uint32_t receiver_clock_ = 0;
  std::uint32_t sender_clock_ = 0;
  Nanos held_back_until_ = 0;   // One period after the link was last held back.
  Nanos empty_at_ = 0;          // When a packet last met no queue.
  Nanos moved_at_ = 0;          // When the lowest round trip last changed notably.
  Nanos moved_to_ = 0;          // Its value then.
  Nanos drain_until_ = kNever;  // The drain ends when a packet sent after this is acknowledged.
  Evidence evidence_ = Evidence::kNone;
  Nanos drained_at_ = 0;  // When the last drain ended.
  // The lowest round trips since the first drain of the evidence.
  Nanos lowest_ = kNever;
  Nanos lowest_between_drains_ = kNever;
};

}  // namespace annulus::dataplane::links
