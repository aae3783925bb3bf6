#include "services/kv/clock_keeper.h"

#include <algorithm>
#include <cstdlib>

namespace annulus::statemachine::kv {
namespace {

static_assert(consensus::kOrderedTimeMax == kTimeMax);

/// While the start waits, other clients may advance and correct the store's clock.
constexpr Nanos kRereadInterval = 50 * kMillisecond;
/// While clocks disagree, the status is read this often, because the offset may have been changed.
constexpr Nanos kSkewCheckInterval = kSecond;
/// Clients that disagree must not keep the cluster busy with repairs.
constexpr Nanos kRepairInterval = 60 * kSecond;

}  // namespace

KvRequest offset_request(const consensus::ClockOffset& offset) {
  return {.op = KvOp::kSetOffset,
          .flags = offset.is_provisional ? std::uint8_t{kProvisional} : std::uint8_t{0},
          .first = offset.ms};
}

std::optional<KvRequest> ClockKeeper::poll(Nanos now) {
  // A start must not rest on a reading that is about to be replaced, or that could not be renewed.
  if (!clock_.is_known() && outstanding_) return std::nullopt;
  if (!has_reading_) return next_request(now);
  const bool was_known = clock_.is_known();
  clock_.update(now);
  if (!was_known && clock_.is_wrong() && !clock_.offset().is_provisional) {
    repair_ = Repair::kUndecided;
  }
  if (now - skew_checked_at_ >= kSkewCheckInterval) {
    skew_checked_at_ = now;
    is_status_wanted_ |= clock_.is_wrong() || clock_.skew_ms() != 0;
  }
  if (repair_ == Repair::kWanted && !outstanding_ && !clock_.is_wrong()) repair_ = Repair::kNone;
  return outstanding_ ? std::nullopt : next_request(now);
}

std::optional<KvRequest> ClockKeeper::next_request(Nanos now) const {
  if (!clock_.is_known()) {
    if (has_reading_ && now - submitted_at_ < kRereadInterval) return std::nullopt;
    return KvRequest{.op = KvOp::kReadClock, .key = probe_key_};
  }
  // The tick leaves expired keys to those who publish their events.
  const auto tick = [this] {
    return KvRequest{.op = KvOp::kTime, .flags = kNoSweep, .first = clock_.now_ms()};
  };
  // The clock of another partition may be later than the one that was read, and a tick tells.
  if (clock_.needs_mark() && !has_ticked_) return tick();
  if (const auto offset = clock_.wanted_offset()) return offset_request(*offset);
  if (repair_ == Repair::kWanted) return offset_request(clock_.corrected_offset());
  const bool is_tick_due = clock_.needs_ticks() && now - ticked_at_ >= kTickInterval;
  // Slow ticks and frequent requests for the status take turns.
  if (is_tick_due && (!is_status_wanted_ || ticked_at_ < status_asked_at_)) return tick();
  if (is_status_wanted_) return KvRequest{.op = KvOp::kStatus};
  return std::nullopt;
}

Nanos ClockKeeper::deadline() const {
  if (outstanding_) return kNever;
  if (!clock_.is_known()) return has_reading_ ? submitted_at_ + kRereadInterval : kNever;
  return clock_.needs_ticks() ? ticked_at_ + kTickInterval : kNever;
}

void ClockKeeper::on_submitted(const KvRequest& request, Nanos now) {
  CHECK(!outstanding_);
  outstanding_ = request;
  submitted_at_ = now;
  if (request.op == KvOp::kTime) ticked_at_ = now;
  if (request.op != KvOp::kStatus) return;
  is_status_wanted_ = false;
  status_asked_at_ = now;
}

std::optional<KvStatus> ClockKeeper::on_answer(CommandStatus status, Bytes reply, Nanos now) {
  CHECK(outstanding_.has_value());
  const KvRequest request = *std::exchange(outstanding_, std::nullopt);
  if (status != CommandStatus::kOk) {
    if (!clock_.is_known()) has_reading_ = false;
    // An offset may have been stored all the same.
    is_status_wanted_ |= request.op == KvOp::kStatus || request.op == KvOp::kSetOffset;
    if (repair_ == Repair::kWanted) repair_ = Repair::kUndecided;
    return std::nullopt;
  }
  if (request.op == KvOp::kStatus) {
    const auto store = decode_as<KvStatus>(reply);
    on_status(store, now);
    return store;
  }
  if (request.op == KvOp::kReadClock) {
    on_reading(decode_as<KvClockReading>(reply), now);
  } else if (request.op == KvOp::kSetOffset) {
    on_offset_stored({request.first, (request.flags & kProvisional) != 0}, now);
  } else {
    has_ticked_ = true;
    clock_.learn_time(decode_integer(reply));
  }
  return std::nullopt;
}

void ClockKeeper::on_reading(const KvClockReading& reading, Nanos now) {
  const auto time = static_cast<std::int64_t>(reading.time.get());
  const auto offset = static_cast<std::int64_t>(reading.offset.get());
  if (clock_.is_known()) {
    clock_.learn_time(time);
    clock_.learn_offset(offset);
  } else {
    clock_.learn(time, {offset, reading.is_provisional != 0}, now);
    has_reading_ = true;
  }
  if (reading.replica_time == 0 || reading.replica_time > kTimeMax) return;
  clock_.learn_replica_time(static_cast<std::int64_t>(reading.replica_time.get()),
                            (now - submitted_at_) / kMillisecond);
}

void ClockKeeper::on_status(const KvStatus& status, Nanos now) {
  on_reading({.time = status.time, .offset = status.offset, .replica_time = status.replica_time},
             now);
  is_status_wanted_ |= !clock_.is_known();
  const bool may_repair = status.expiring == 0 && now - repaired_at_ >= kRepairInterval;
  repair_ = may_repair && clock_.is_wrong() ? Repair::kWanted : Repair::kNone;
}

void ClockKeeper::on_offset_stored(const consensus::ClockOffset& offset, Nanos now) {
  const std::int64_t shift_ms = std::abs(offset.ms - clock_.offset().ms);
  if (clock_.needs_mark()) {
    warning_ =
        "no majority of the acceptors shows the same time, so the cluster's clock continues from "
        "where it stopped. Start all acceptors, and synchronize their clocks";
  } else if (shift_ms >= 1'000) {
    warning_ = "the cluster's clock is " + std::to_string(shift_ms / 1'000) +
               " s away from the clocks of the acceptors. No key loses any of its TTL by that, so "
               "the proxy corrects it";
  }
  if (std::exchange(repair_, Repair::kNone) == Repair::kWanted) repaired_at_ = now;
  clock_.on_offset_stored(offset);
}

}  // namespace annulus::statemachine::kv
