// A client's view of the cluster's time, for a service with an *ordered clock*, which only commands
// advance and which never goes back. The view runs on this machine's steady clock and follows the
// calendar clocks of a majority of the acceptors, so that one wrong clock cannot expire keys. The
// owner attaches poll() to its client, passes the service's readings to the learn methods, and
// stores wanted_offset() in the service. docs/internals/time.md lists the rules.
#pragma once

#include <cstdint>
#include <optional>

#include "consensus/clock/clock_poll.h"

namespace annulus::consensus {

constexpr std::int64_t kOrderedTimeMax = (std::int64_t{1} << 56) - 1;

/// How an ordered clock relates to calendar time. It is replicated state.
struct ClockOffset {
  std::int64_t ms = 0;  // the ordered clock minus calendar time
  /// A clock is provisional if a client has continued it without a precise majority, so it may lag.
  /// The lag is corrected through `ms`, and never by moving the clock forward, because that would
  /// shorten the times to live that were granted meanwhile.
  bool is_provisional = false;

  bool operator==(const ClockOffset&) const = default;
};

class ClusterClock {
 public:
  /// A client delays its start by up to this time if it has no precise majority or finds the clock
  /// provisional. More acceptors can answer meanwhile, and running clients can advance the clock.
  static constexpr Nanos kStartPatience = kSecond;

  /// `host` must outlive it.
  explicit ClusterClock(const HostClock& host = system_host_clock()) : host_(host), poll_(host) {}

  ClockPoll& poll() { return poll_; }
  /// Call it in every turn.
  void update(Nanos now) {
    if (!is_known_ || poll_.version() != poll_version_ || now >= refresh_at_) refresh(now);
  }

  /// Moves the view forward to a time that the ordered clock has reached. It never moves it back.
  void learn_time(std::int64_t ordered_ms);
  /// Takes the service's offset from a reply that lacks `is_provisional`, which stays unchanged.
  void learn_offset(std::int64_t offset_ms) { offset_.ms = offset_ms; }
  /// Takes the time and the offset of the ordered clock, without which the view cannot start. It
  /// may
  /// be called only while is_known() is false.
  void learn(std::int64_t ordered_ms, const ClockOffset& offset, Nanos now);
  /// Call it once the service has stored an offset that this client sent.
  void on_offset_stored(const ClockOffset& offset);
  /// Takes the calendar time of a replica's machine, read at most `delay_ms` ago. It is used only
  /// if the acceptors cannot be polled, so that this machine's clock does not decide alone.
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
  enum class Support : std::uint8_t {
    kUnknown,   // No majority was read.
    kDisputed,  // No majority agrees on a time near the cluster's calendar time.
    kVouched,
  };
  /// Says what the acceptors' clocks have shown within the last second.
  Support recent_support() const;

  /// Returns true while the service has yet to be told that its clock is provisional. No time to
  /// live may be granted until then, because the next client to start could move the clock forward.
  bool needs_mark() const { return needs_mark_; }
  /// Returns the offset that the owner has to store, if there is one.
  std::optional<ClockOffset> wanted_offset() const;
  /// Returns the offset that makes the cluster's calendar time the majority's, or this machine's if
  /// no majority agrees.
  ClockOffset corrected_offset() const;
  /// Returns true while the clock is provisional or the acceptors' clocks disagree. The owner must
  /// then advance the ordered clock even without commands, because a client that starts meanwhile
  /// continues from that clock, and would otherwise lag behind this one.
  bool needs_ticks() const;

 private:
  void refresh(Nanos now);
  void start_if_possible(Nanos now);
  void follow_majority();
  std::int64_t own_base() const;
  std::int64_t vouched_base() const;
  std::int64_t calendar_base() const { return base_ - offset_.ms; }
  bool can_be_provisional() const { return poll_.has_acceptors(); }

  static constexpr std::int64_t kNoBase = INT64_MIN / 4;

  const HostClock& host_;
  ClockPoll poll_;
  std::uint64_t poll_version_ = 0;
  Nanos refresh_at_ = 0;
  MajorityTime majority_{};
  std::optional<ClockRange> replica_reading_;

  Nanos first_read_at_ = kNever;
  bool is_ordered_clock_new_ = true;  // No command has advanced it yet.
  bool is_known_ = false;
  bool needs_mark_ = false;
  ClockOffset offset_{};
  std::int64_t base_ = kNoBase;  // the ordered clock minus the steady clock
  std::int64_t excess_ms_ = 0;   // The view is this far ahead of the majority, and slows down.
  std::int64_t last_steady_ms_ = 0;
};

}  // namespace annulus::consensus
