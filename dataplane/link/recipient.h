// What the sender of a link knows about one receiver: which packets it has, which it lost, how much
// more it may be sent, and whether it still answers.
#pragma once

#include <cstdint>

#include "dataplane/link/black_hole_detector.h"
#include "dataplane/link/bytes_on_path.h"
#include "dataplane/link/congestion.h"
#include "dataplane/link/drain_schedule.h"
#include "dataplane/link/link_counters.h"
#include "dataplane/link/packet_ring.h"
#include "dataplane/link/reorder_window.h"

namespace annulus::dataplane::links {

/// What a packet takes of a window. The surcharge stands for the headers of all layers.
constexpr std::uint32_t window_cost(std::uint32_t body_bytes) { return body_bytes + 128; }

class Recipient {
 public:
  Recipient(std::uint32_t packet_bytes, std::uint64_t next_sequence, bool may_sleep = false);

  /// Forgets all outstanding packets. The next on_sent() is for `next_sequence`.
  void restart_at(std::uint64_t next_sequence);
  /// Notes the first transmission of the next sequence number. `ack_now` is the packet's flag.
  void on_sent(std::uint32_t body_bytes, std::uint64_t number, bool ack_now, Nanos now);
  /// Notes a repair or a probe. `is_side_channel` is the packet's flag.
  void on_resent(std::uint64_t sequence, std::uint64_t number, bool is_side_channel, Nanos now);
  /// Notes a probe of another receiver, which the multicast brings to this one too.
  void on_copy_sent(std::uint64_t sequence);
  /// Notes what arrived, and marks as lost what a later packet overtook (RACK, RFC 8985).
  /// `unpolled` is how long the acknowledgement may have waited in this node's own queue.
  void on_ack(const Ack& ack, Nanos now, Nanos unpolled, Counters<LinkCounter>& counters);

  /// Starts to load the records of the packets that are sent next, or acknowledged next.
  void prefetch(bool for_ack);

  /// A far receiver is sent what the path holds, in addition to the room in its queue.
  void set_far(bool is_far) { is_far_ = is_far; }
  bool is_far() const { return is_far_; }
  /// Allows kLongSequenceSpan outstanding packets.
  void lengthen() { sent_.lengthen(acked_below_ - origin_, next_ - origin_); }
  /// If this receiver has never answered, expects it to be as near as `other`.
  void expect_round_trip(const RoundTrip& other);
  /// The link has given up on this receiver, which counts as silent until it answers.
  void presume_dead() { presumed_dead_ = true; }

  std::uint64_t acked_below() const { return acked_below_; }
  std::uint32_t in_flight() const { return in_flight_; }
  std::uint32_t window_bytes(bool bulk) const { return window_.bytes(bulk); }
  /// Whether the receiver could take much more than it is being sent.
  bool underused() const { return in_flight_ <= window_bytes(false) / 4; }
  /// After how many bytes the sender should ask for an acknowledgement.
  std::uint32_t bytes_per_ack(bool bulk) const;
  bool window_open(bool bulk) const { return in_flight_ < window_bytes(bulk); }
  /// What an open window has left. The last packet may exceed it.
  std::uint32_t window_left(bool bulk) const { return window_bytes(bulk) - in_flight_; }
  /// Whether a closed window says nothing about this receiver's speed.
  bool window_will_open() const { return window_.will_open(); }
  void on_window_limited(bool bulk) { window_.on_limited(bulk); }
  const RoundTrip& round_trip() const { return round_trip_; }

  /// Whether a packet is lost and has not been sent again. Only then is there an oldest_lost().
  bool has_lost() const { return lost_ != 0; }
  std::uint64_t oldest_lost();

  /// When to probe; kNever while nothing is outstanding.
  Nanos probe_at() const { return probe_at_; }
  /// Backs off, and returns the newest unacknowledged packet, which the sender then sends again.
  std::uint64_t begin_probe(Nanos now);
  /// Whether `probes` probes, and at least `duration`, have passed without an answer. Counting
  /// probes keeps a sender that was itself stalled from blaming its receivers.
  bool unanswered(std::uint32_t probes, Nanos duration) const {
    return probes_ > probes && probed_at_ - waiting_since_ >= duration;
  }
  /// Three probes are rarely all lost, and healthy hosts pause for a millisecond or two.
  bool silent() const { return presumed_dead_ || unanswered(3, 2 * kMillisecond); }
  /// Whether it has kept answering for `duration` without getting its oldest packet, although that
  /// was sent many times. It may lack buffers, or be behind a port with a smaller MTU.
  bool stuck(Nanos duration) const {
    return oldest_losses_ >= kLossesUntilStuck && stuck_for_ >= duration;
  }
  bool loses_large_packets(Nanos now) const { return black_hole_.is_suspected(now); }

 private:
  static constexpr std::uint32_t kLossesUntilStuck = 8;
  enum class State : std::uint8_t { kSentOnce, kResent, kLost, kAcked };
  /// What else may bring a packet's data to the receiver, besides its last transmission.
  enum class Copy : std::uint8_t { kNone, kPresumedLost, kPresumedLostBesideMulticast, kUnknown };
  struct Transmission {
    std::uint64_t number;
    std::uint32_t sent_at;
    std::uint32_t lost_sent_at;  // This is when the copy that was presumed lost was sent.
    std::uint16_t body_bytes;
    State state;
    Copy copy;
  };
  Transmission& at(std::uint64_t sequence) { return sent_[sequence - origin_]; }
  void measure(const AckHeader& ack, Nanos now, Counters<LinkCounter>& counters);
  bool is_overtaken(const Transmission& packet, const AckHeader& ack) const;
  void detect_reordering(const Transmission& packet, const AckHeader& ack, Nanos now);
  void leave_flight(Transmission& packet, State state);
  void restart_probe_timer(Nanos now);

  PacketRing<Transmission> sent_;  // It is valid in [acked_below_, next_).
  std::uint64_t origin_ = 0;       // The sequence number that has the ring's first entry.
  std::uint64_t acked_below_;
  std::uint64_t next_;
  std::uint64_t newest_acked_number_ = 0;
  std::uint32_t newest_acked_sent_at_ = 0;
  std::uint32_t in_flight_ = 0;
  std::uint32_t lost_ = 0;
  std::uint64_t lost_from_ = 0;  // No packet below this is marked as lost.

  RoundTrip round_trip_;
  ForwardDelay forward_delay_;
  CongestionWindow window_;
  DrainSchedule drains_;
  ReorderWindow reorder_window_;
  BlackHoleDetector black_hole_;
  BytesOnPath on_path_;

  Nanos waiting_since_ = 0;
  Nanos probed_at_ = 0;
  Nanos probe_at_ = kNever;
  std::uint32_t probes_ = 0;
  bool presumed_dead_ = false;
  bool is_far_ = false;
  std::uint32_t oldest_losses_ = 0;  // How often the oldest packet was lost.
  Nanos oldest_lost_at_ = 0;         // The first of those times.
  Nanos stuck_for_ = 0;              // From then to the last.
  bool ack_may_wait_ = false;  // The last packet did not ask for an immediate acknowledgement.
};

}  // namespace annulus::dataplane::links
