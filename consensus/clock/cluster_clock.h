// A client's view of the cluster's time, for a service with an *ordered clock*: one that only
// commands advance, and that never goes back. The view runs at the pace of this machine's steady
// clock, and follows what a majority of the acceptors vouch for. It never follows one calendar
// clock, not even this machine's. docs/internals/time.md explains the rules. The owner attaches
// poll() to its client, passes on what the service says, and orders what this class asks for.
#pragma once

#include <cstdint>
#include <optional>

#include "consensus/clock/clock_poll.h"

namespace annulus::consensus {

/// From this feature level on, an ordered clock can be provisional.
constexpr std::uint16_t kProvisionalTimeLevel = 5;
constexpr std::int64_t kOrderedTimeMax = (std::int64_t{1} << 56) - 1;

/// How an ordered clock relates to calendar time. It is replicated state.
struct ClockOffset {
  std::int64_t ms = 0;  // the ordered clock minus calendar time
  /// The clock was continued without a majority, so it may lag. Times to live were granted on it
  /// all the same, so the lag must go into the offset, and must not be taken for downtime.
  bool is_provisional = false;

  bool operator==(const ClockOffset&) const = default;
};

class ClusterClock {
 public:
  /// At its start it waits this long for a precise majority, and for other clients to advance and
  /// correct a provisional clock.
  static constexpr Nanos kStartPatience = kSecond;

  /// `host` must outlive it.
  explicit ClusterClock(const HostClock& host = system_host_clock()) : host_(host), poll_(host) {}

  ClockPoll& poll() { return poll_; }
  /// Call it in every turn.
  void update(Nanos now) {
    if (!is_known_ || poll_.version() != poll_version_ || now >= refresh_at_) refresh(now);
  }

  /// The ordered clock has reached at least this time.
  void learn_time(std::int64_t ordered_ms);
  /// The service has this offset, by a read that has no word on whether it is provisional.
  void learn_offset(std::int64_t offset_ms) { offset_.ms = offset_ms; }
  /// Takes a whole reading of the ordered clock. The time is not known before the first one.
  void learn(std::int64_t ordered_ms, const ClockOffset& offset, Nanos now);
  /// This client has stored an offset in the service.
  void on_offset_stored(const ClockOffset& offset);
  /// Takes the calendar time of a replica's machine, which was at most `delay_ms` on its way. It
  /// counts only while the acceptors are of a release that does not answer the poll.
  void learn_replica_time(std::int64_t calendar_ms, std::int64_t delay_ms);

  bool is_known() const { return is_known_; }
  /// Returns the time on the ordered clock, or 0 while it is not known.
  std::int64_t now_ms();
  /// Returns the cluster's calendar time, or this machine's while that is not known.
  std::int64_t calendar_us() const;
  const ClockOffset& offset() const { return offset_; }
  /// Returns how far this machine's calendar clock is ahead of the cluster's, or 0 if they agree.
  std::int64_t skew_ms() const;
  /// Returns true if a majority agrees on a time that is far from the cluster's calendar time.
  bool is_wrong() const;

  /// Returns true while the service has yet to be told that its clock is provisional. No time to
  /// live may be granted before that.
  bool needs_mark() const { return needs_mark_; }
  /// Returns the offset that the owner has to store, if there is one.
  std::optional<ClockOffset> wanted_offset() const;
  /// Returns the offset that makes the cluster's calendar time the majority's, or this machine's if
  /// no majority agrees.
  ClockOffset corrected_offset() const;
  /// Returns true while the owner has to advance the ordered clock even without commands, because
  /// a client that starts now would continue from it.
  bool needs_ticks() const;

 private:
  void refresh(Nanos now);
  void start_if_possible(Nanos now);
  void follow_majority();
  std::int64_t own_base() const;
  std::int64_t vouched_base() const;
  std::int64_t calendar_base() const { return base_ - offset_.ms; }
  bool can_be_provisional() const { return poll_.feature_level() >= kProvisionalTimeLevel; }

  static constexpr std::int64_t kNoBase = INT64_MIN / 4;

  const HostClock& host_;
  ClockPoll poll_;
  std::uint64_t poll_version_ = 0;
  Nanos refresh_at_ = 0;
  MajorityTime majority_{};
  bool has_heard_majority_ = false;
  std::optional<ClockRange> replica_reading_;

  Nanos first_read_at_ = kNever;
  bool is_ordered_clock_new_ = true;  // No command has advanced it yet.
  bool is_known_ = false;
  bool needs_mark_ = false;
  ClockOffset offset_{};
  std::int64_t base_ = kNoBase;  // the ordered clock minus the steady clock
  std::int64_t excess_ms_ = 0;   // by which base_ has yet to fall
  std::int64_t last_steady_ms_ = 0;
};

}  // namespace annulus::consensus
