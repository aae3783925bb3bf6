// Connects a ClusterClock to the ordered clock of the key-value store. It says which request is
// due, and takes its answer: it reads the store's clock at the start, stores offsets, advances a
// clock that is in doubt, and asks for the store's status. Its owner, a thread of a proxy or a
// client of the simulator, submits the requests. At most one is outstanding.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "consensus/clock/cluster_clock.h"
#include "services/kv/kv_codec.h"

namespace annulus::statemachine::kv {

class ClockKeeper {
 public:
  /// While the clock is in doubt, the store's clock is at most about this far behind.
  static constexpr Nanos kTickInterval = 40 * kMillisecond;

  /// The class of `probe_key` tells the time at the start, because a replica that is loading can
  /// answer for one class long before it has a status. `clock` and the key must outlive it.
  ClockKeeper(consensus::ClusterClock& clock, Bytes probe_key)
      : clock_(clock), probe_key_(probe_key) {}

  /// Commands of the store must wait until this is true.
  bool is_settled() const {
    return clock_.is_known() && !clock_.needs_mark() && repair_ == Repair::kNone;
  }
  /// A status that is on its way is enough.
  void want_status() { is_status_wanted_ |= !outstanding_ || outstanding_->op != KvOp::kStatus; }
  Nanos status_asked_at() const { return status_asked_at_; }

  /// Call it in every turn. If it returns a request, call on_submitted() once that is on its way.
  std::optional<KvRequest> poll(Nanos now);
  Nanos deadline() const;
  void on_submitted(const KvRequest& request, Nanos now);
  /// Returns the store's status if this is the answer to a request for it.
  std::optional<KvStatus> on_answer(CommandStatus status, Bytes reply, Nanos now);
  /// Returns what the operator should know about a changed offset, once, or else an empty text.
  std::string take_warning() { return std::exchange(warning_, {}); }

 private:
  /// A wrong clock is repaired without an operator if no key has an expiry time. None must get one
  /// between the status that shows this and the repair.
  enum class Repair : std::uint8_t { kNone, kUndecided, kWanted };

  static constexpr Nanos kLongAgo = -3'600 * kSecond;

  std::optional<KvRequest> next_request(Nanos now) const;
  void on_reading(const KvClockReading& reading, Nanos now);
  void on_status(const KvStatus& status, Nanos now);
  void on_offset_stored(const consensus::ClockOffset& offset, Nanos now);

  consensus::ClusterClock& clock_;
  const Bytes probe_key_;
  std::optional<KvRequest> outstanding_;
  Nanos submitted_at_ = kLongAgo;
  Nanos ticked_at_ = kLongAgo;
  Nanos status_asked_at_ = kLongAgo;
  Nanos skew_checked_at_ = kLongAgo;
  Nanos repaired_at_ = kLongAgo;
  Repair repair_ = Repair::kNone;
  bool is_status_wanted_ = true;
  bool has_reading_ = false;
  bool has_ticked_ = false;
  std::string warning_;
};

/// Returns the request that stores an offset.
KvRequest offset_request(const consensus::ClockOffset& offset);

}  // namespace annulus::statemachine::kv
