#include "dataplane/link/recipient.h"

#include <algorithm>

#include "dataplane/prefetch.h"

namespace annulus::dataplane::links {
namespace {

/// A link asks for an acknowledgement twice per window, within these bounds. A window below the
/// lower bound is acknowledged as a whole, since many links then share the receiver.
constexpr std::uint32_t kPacketsPerAckMin = 4;
constexpr std::uint32_t kPacketsPerAckMax = 16;
/// A peer that comes back is found within this time.
constexpr Nanos kProbeIntervalMax = 50 * kMillisecond;

/// A packet can wait for a receiver's whole gap between two polls. On shared cores it can wait as
/// long again before and after a software switch. None of these three waits is a network queue. The
/// last two are guesses, and are bounded so that a receiver's long pauses do not hide a real queue.
Nanos scheduling_delay(Nanos unpolled) { return unpolled + std::min(2 * unpolled, kMillisecond); }

}  // namespace

Recipient::Recipient(std::uint32_t packet_bytes, std::uint64_t next_sequence, bool may_sleep)
    : acked_below_(next_sequence),
      next_(next_sequence),
      round_trip_(may_sleep),
      window_(window_cost(packet_bytes - kSegmentOverhead)) {}

void Recipient::restart_at(std::uint64_t next_sequence) {
  acked_below_ = next_ = next_sequence;
  in_flight_ = lost_ = probes_ = oldest_losses_ = 0;
  probe_at_ = kNever;
}

void Recipient::restart_probe_timer(Nanos now) {
  probes_ = 0;
  waiting_since_ = now;
  probe_at_ = acked_below_ == next_ ? kNever : now + round_trip_.probe_after(ack_may_wait_);
}

void Recipient::expect_round_trip(const RoundTrip& other) {
  if (round_trip_.measured()) return;
  round_trip_.guess_from(other);
  if (probe_at_ == kNever) return;
  probe_at_ = std::min(probe_at_, std::max(waiting_since_, probed_at_) + other.probe_after(true));
}

void Recipient::on_sent(std::uint32_t body_bytes, std::uint64_t number, bool ack_now, Nanos now) {
  // Starting over keeps a link with little in flight within a few cache lines of the ring.
  if (acked_below_ == next_) origin_ = next_;
  at(next_++) = {.number = number,
                 .sent_at = static_cast<std::uint32_t>(now),
                 .lost_sent_at = 0,
                 .body_bytes = static_cast<std::uint16_t>(body_bytes),
                 .state = State::kSentOnce,
                 .copy = Copy::kNone};
  in_flight_ += window_cost(body_bytes);
  ack_may_wait_ = !ack_now;
  if (probe_at_ == kNever) restart_probe_timer(now);
  if (ack_now && probes_ == 0)
    probe_at_ = std::min(probe_at_, now + round_trip_.probe_after(false));
}

void Recipient::prefetch(bool for_ack) {
  const std::uint64_t first = for_ack ? acked_below_ : acked_below_ == next_ ? origin_ : next_;
  for (std::uint32_t i = 0; i < kPacketsPerAckMax; i += 2) prefetch_to_write(&at(first + i));
}

void Recipient::on_resent(std::uint64_t sequence, std::uint64_t number, bool is_side_channel,
                          Nanos now) {
  Transmission& packet = at(sequence);
  Copy copy = Copy::kUnknown;
  if (packet.state == State::kLost) {
    copy = is_side_channel ? Copy::kPresumedLostBesideMulticast : Copy::kPresumedLost;
    --lost_;
    in_flight_ += window_cost(packet.body_bytes);
  }
  ack_may_wait_ = false;
  packet = {.number = number,
            .sent_at = static_cast<std::uint32_t>(now),
            .lost_sent_at = packet.sent_at,
            .body_bytes = packet.body_bytes,
            .state = State::kResent,
            .copy = copy};
}

void Recipient::on_copy_sent(std::uint64_t sequence) {
  if (sequence >= acked_below_ && sequence < next_) at(sequence).copy = Copy::kUnknown;
}

void Recipient::leave_flight(Transmission& packet, State state) {
  if (packet.state == State::kLost) {
    --lost_;
  } else {
    in_flight_ -= window_cost(packet.body_bytes);
  }
  packet.state = state;
}

void Recipient::measure(const AckHeader& ack, Nanos now, Counters<LinkCounter>& counters) {
  const Nanos elapsed = static_cast<std::uint32_t>(now) - ack.newest_sent_at;
  const Nanos sample = elapsed - ack.held_ns;
  if (sample <= 0) return;  // A clock has jumped or wrapped.
  round_trip_.add(sample, now);
  const Nanos forward = forward_delay_.add(ack.newest_read_at - ack.newest_sent_at,
                                           std::max<Nanos>(sample - round_trip_.lowest(), 0));
  const Nanos queueing = forward - scheduling_delay(ack.unpolled_ns);
  if (window_.on_delay(queueing, round_trip_, now)) {
    counters[LinkCounter::kWindowCuts].add();
  }
  window_.set_draining(
      drains_.update(round_trip_, window_.is_held_back(), ack.newest_read_at, now));
}

bool Recipient::is_overtaken(const Transmission& packet, const AckHeader& ack) const {
  if (packet.state == State::kLost || packet.number > ack.newest_number) return false;
  const Nanos sent_earlier_by = ack.newest_sent_at - packet.sent_at;
  return reorder_window_.is_lost(ack.newest_number - packet.number, sent_earlier_by, round_trip_);
}

/// Takes a packet that `ack` is the first to cover. Acknowledgements do not report duplicates, but
/// one that comes too early for the repair shows that the original has arrived.
void Recipient::detect_reordering(const Transmission& packet, const AckHeader& ack, Nanos now) {
  if (packet.copy == Copy::kUnknown) return;
  const bool is_repaired = packet.state == State::kResent;
  if (is_repaired) {
    // A receiver does not echo the numbers of the side channel, so only the time can tell there.
    const Nanos since_repair = static_cast<std::uint32_t>(now) - packet.sent_at;
    const bool is_too_early = packet.copy == Copy::kPresumedLost
                                  ? ack.newest_number < packet.number
                                  : since_repair < round_trip_.lowest() * 3 / 4;
    if (!is_too_early) return;
  } else if (packet.number >= newest_acked_number_) {
    return;
  }
  if (packet.state != State::kSentOnce) window_.on_spurious_loss();
  const std::uint32_t sent_at = is_repaired ? packet.lost_sent_at : packet.sent_at;
  // It is negative for the packets that a receiver is given when it rejoins, and then ignored.
  reorder_window_.on_reordered(static_cast<std::int32_t>(newest_acked_sent_at_ - sent_at), now);
}

void Recipient::on_ack(const Ack& ack, Nanos now, Nanos unpolled, Counters<LinkCounter>& counters) {
  const AckHeader& header = *ack.header;
  presumed_dead_ = false;
  bool progress = header.newest_number > newest_acked_number_;
  if (progress) {
    reorder_window_.expire(now);
    const auto on_path = static_cast<std::uint32_t>(is_far_ ? on_path_.bytes() : 0);
    window_.set_room(header.room_kib * 1'024U + on_path);
    // A client that pauses between its calls finds acknowledgements that have waited for it.
    const bool paused = unpolled > std::max(4 * round_trip_.smoothed(), kMillisecond);
    if (!paused) measure(header, now, counters);
  }
  std::uint32_t delivered = 0;
  const std::uint64_t reported_below = header.received_below + 64 * ack.bitmap.size();
  for (std::uint64_t sequence = acked_below_; sequence < next_; ++sequence) {
    Transmission& packet = at(sequence);
    if (packet.state == State::kAcked) continue;
    const bool is_covered = ack.covers(sequence);
    // A receiver without a buffer for a packet does not acknowledge it, but echoes its number.
    if (is_covered || packet.number == header.newest_number) {
      black_hole_.on_arrived(packet.body_bytes);
    }
    if (is_covered) {
      detect_reordering(packet, header, now);
      leave_flight(packet, State::kAcked);
      window_.on_delivered();
      delivered += window_cost(packet.body_bytes);
      progress = true;
    } else if (is_overtaken(packet, header)) {
      leave_flight(packet, State::kLost);
      window_.on_lost();
      black_hole_.on_lost(packet.body_bytes, now);
      if (sequence == acked_below_) {
        if (oldest_losses_++ == 0) oldest_lost_at_ = now;
        stuck_for_ = now - oldest_lost_at_;
      }
      lost_from_ = lost_++ == 0 ? sequence : std::min(lost_from_, sequence);
    } else if (packet.state == State::kSentOnce && sequence >= reported_below) {
      break;  // All that follow were sent later still.
    }
  }
  if (is_far_) on_path_.on_delivered(delivered, round_trip_.lowest(), now);
  for (; acked_below_ < next_ && at(acked_below_).state == State::kAcked; ++acked_below_) {
    oldest_losses_ = 0;
  }
  if (header.newest_number > newest_acked_number_) {
    newest_acked_number_ = header.newest_number;
    newest_acked_sent_at_ = header.newest_sent_at;
  }
  if (progress) restart_probe_timer(now);
}

std::uint32_t Recipient::bytes_per_ack(bool bulk) const {
  // The first packet of a link, or of a burst in a drain, may be the only one that meets no queue,
  // so its round trip matters.
  if (!round_trip_.measured() || window_.is_draining()) return 0;
  const std::uint32_t window = window_bytes(bulk);
  const std::uint32_t packet = window_.packet_cost();
  return std::min(window,
                  std::clamp(window / 2, kPacketsPerAckMin * packet, kPacketsPerAckMax * packet));
}

std::uint64_t Recipient::oldest_lost() {
  lost_from_ = std::max(lost_from_, acked_below_);
  while (at(lost_from_).state != State::kLost) ++lost_from_;
  return lost_from_;
}

std::uint64_t Recipient::begin_probe(Nanos now) {
  ++probes_;
  probed_at_ = now;
  const Nanos first = round_trip_.probe_after(false);
  probe_at_ = now + std::max(first, std::min(first << std::min(probes_, 12U), kProbeIntervalMax));
  std::uint64_t sequence = next_ - 1;
  while (at(sequence).state == State::kAcked) --sequence;
  return sequence;
}

}  // namespace annulus::dataplane::links
