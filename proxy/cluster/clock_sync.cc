#include "proxy/cluster/clock_sync.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstdio>
#include <cstdlib>
#include <utility>

namespace annulus::proxy {
namespace {

using statemachine::kv::KvOp;

/// A key expires at most this late.
constexpr Nanos kTellInterval = 10 * kMillisecond;
/// This applies while no key is known to expire, so that applications without expiry pay less.
constexpr Nanos kUnusedInterval = 100 * kMillisecond;
/// The status says whether any key expires. It is asked for sooner while none is known to.
constexpr Nanos kAskInterval = kSecond;
/// Proxies on machines that disagree must not keep the cluster busy with repairs.
constexpr Nanos kRepairInterval = 60 * kSecond;
/// From this feature level on, every replica compares the keys of a read with its proxy's time.
constexpr std::uint16_t kReaderTimeLevel = 4;

enum OwnCommand : std::uint8_t { kTimeId, kStatusId, kRepairId, kClockId };

}  // namespace

void ClockSync::tell_time(const statemachine::SessionHandle* session, std::uint32_t place,
                          Nanos now) {
  const Nanos sent_at = std::max(ticks_of(place).sent_at, ticks_.back().sent_at);
  if (now - sent_at >= (is_in_use(now) ? kTellInterval : kUnusedInterval))
    send_time(session, place, now);
}

bool ClockSync::precedes_read(std::uint32_t place, bool counts_keys, Nanos now) {
  if (counts_keys || !replicas_check_time_ || place == statemachine::PartitionMap::kSeveral) {
    tell_time(nullptr, place, now);
    return ticks_in_flight_ != 0;
  }
  // Only ticks remove the expired keys that nobody reads. The read does not wait for this one.
  if (may_have_expiry_ && now - ticks_of(place).sent_at >= kUnusedInterval) {
    tell_time(nullptr, place, now);
  }
  status_wanted_ |= now - status_asked_at_ >= kAskInterval;
  return false;
}

void ClockSync::on_clock_behind(consensus::PartitionMask partitions, std::uint64_t time_ms) {
  Ticks& ticks = ticks_of(static_cast<std::uint32_t>(std::countr_zero(raw(partitions))));
  ticks.wanted_ms = std::max(ticks.wanted_ms, time_ms);
}

/// A read asks again until it is answered, so a tick that cannot be sent now is not remembered.
void ClockSync::send_wanted_ticks(Nanos now) {
  for (std::uint32_t place = 0; place < ticks_.size(); ++place) {
    Ticks& ticks = ticks_[place];
    const std::uint64_t wanted = std::exchange(ticks.wanted_ms, 0);
    if (wanted > ticks.sent_ms || (wanted != 0 && now - ticks.sent_at >= kUnusedInterval)) {
      send_time(nullptr, place, now);
    }
  }
}

/// The command will look for a session in the same order. If none takes the time now, the next
/// command tries again.
void ClockSync::send_time(const statemachine::SessionHandle* session, std::uint32_t place,
                          Nanos now) {
  SessionPool::Group& group = sessions_.group(false);
  if (!time_.known()) return;
  const statemachine::kv::KvRequest request{
      .op = KvOp::kTime,
      // A tick without outputs must leave the keys and their events to the ExpirySweeper.
      .flags =
          (state_.events & (redis::kExpiredEvents | redis::kAsOutputs)) == redis::kExpiredEvents
              ? std::uint8_t{statemachine::kv::kNoSweep}
              : std::uint8_t{0},
      .first = time_.now_ms()};
  for (std::size_t tried = 0; tried < group.handles.size(); ++tried, group.advance()) {
    std::span<std::byte> body;
    const auto outcome =
        client_.submit(place, session != nullptr ? *session : group.current(),
                       state_.options.services.kv, 0, body_bytes(request), tag_for(kTimeId), now,
                       body, state_.options.deadline, state_.options.stream(OwnStream::kWrites));
    if (outcome != statemachine::SubmitOutcome::kAccepted) {
      if (session != nullptr) return;
      continue;
    }
    encode_tick(request, body);
    ticks_of(place) = {now, static_cast<std::uint64_t>(request.first)};
    ++ticks_in_flight_;
    state_.counters[ProxyCounter::kTimesTold].add();
    status_wanted_ |= !is_in_use(now) || now - status_asked_at_ >= kAskInterval;
    return;
  }
}

void ClockSync::encode_tick(const statemachine::kv::KvRequest& request,
                            std::span<std::byte> body) const {
  encode(request, body);
  if ((state_.events & redis::kAsOutputs) != 0 && (state_.events & redis::kEventsOfTicks) != 0) {
    redis::set_tick_events(body, state_.events);
  }
}

bool ClockSync::send_search(std::uint32_t place, std::uint64_t tag, Nanos now) {
  namespace kv = statemachine::kv;
  std::array<std::byte, sizeof(kv::KvHead) + sizeof(u64le)> body{};
  encode_tick({.op = KvOp::kTime, .flags = kv::kSearch, .first = time_.now_ms()}, body);
  status_wanted_ |= now - status_asked_at_ >= kAskInterval;
  return sessions_.submit_own(place, 0, body, tag, now);
}

/// Sends a request to its key's partition, or to all if it has no key.
bool ClockSync::submit(const statemachine::kv::KvRequest& request, std::uint64_t tag, Nanos now) {
  std::array<std::byte, 128> memory{};
  CHECK(body_bytes(request) <= memory.size());
  const auto body = std::span(memory).first(body_bytes(request));
  encode(request, body);
  const std::uint32_t place = request.key.empty() || client_.map() == nullptr
                                  ? statemachine::PartitionMap::kSeveral
                                  : client_.map()->place(state_.options.services.kv, body);
  return sessions_.submit_own(place, read_only(request.op) ? statemachine::kReadOnly : 0, body, tag,
                              now);
}

void ClockSync::poll(Nanos now) {
  if (state_.options.services.kv == 0) return;
  replicas_check_time_ = client_.lanes().front()->feature_level() >= kReaderTimeLevel;
  send_wanted_ticks(now);
  if (now - skew_checked_at_ >= kAskInterval) {
    skew_checked_at_ = now;
    state_.skew_ms = time_.skew_ms();
    if (state_.is_first()) {  // The threads' counters are added up.
      state_.counters[ProxyCounter::kClockSkewSeconds].set(
          static_cast<std::uint64_t>(std::abs(state_.skew_ms)) / 1'000);
    }
    status_wanted_ |= state_.skew_ms != 0;
  }
  if (status_pending_ || repairing_) return;
  if (!status_wanted_ && time_.known() && status_known_ && !sink_.wants_status()) return;
  const auto key = std::as_bytes(std::span{kProbeKey});
  status_pending_ = !time_.known() && replicas_read_clock_
                        ? submit({.op = KvOp::kReadClock, .key = key}, tag_for(kClockId), now)
                        : submit({.op = KvOp::kStatus}, tag_for(kStatusId), now);
  if (!status_pending_) return;
  status_wanted_ = false;
  status_asked_at_ = now;
}

void ClockSync::on_answer(const statemachine::Completion& completion, Nanos now) {
  namespace kv = statemachine::kv;
  const std::uint64_t id = id_of(completion);
  const bool is_ok = completion.status == statemachine::CommandStatus::kOk;
  if (id == kTimeId) --ticks_in_flight_;
  if (id == kTimeId && is_ok) time_.learn(kv::decode_integer(completion.reply));
  if (id == kRepairId) repairing_ = false;
  if (id != kStatusId && id != kClockId) return;
  status_pending_ = false;
  if (id == kClockId && completion.status == statemachine::CommandStatus::kMalformed) {
    replicas_read_clock_ = false;
  }
  if (!is_ok) return;
  sessions_.set_cluster_silent(false);
  const auto status = kv::decode_as<kv::KvStatus>(completion.reply);
  time_.learn(status, (now - status_asked_at_) / kMillisecond + 1);
  // Only the status says whether a wrong clock may be repaired, and no key must get an expiry time
  // before that is decided.
  repair_undecided_ = id == kClockId && time_.cluster_is_wrong();
  if (id == kClockId) return;
  status_known_ = true;
  state_.expiring_keys = status.expiring;
  may_have_expiry_ = status.expiring != 0;
  // While no key has an expiry time, a repair does no harm and needs no operator.
  repair_wanted_ =
      !may_have_expiry_ && now - repaired_at_ >= kRepairInterval && time_.cluster_is_wrong();
  sink_.on_status(status, status_asked_at_);
}

void ClockSync::repair_if_wanted(Nanos now) {
  if (!std::exchange(repair_wanted_, false)) return;
  const std::int64_t offset = time_.offset_to_machine();
  if (!submit({.op = KvOp::kSetOffset, .first = offset}, tag_for(kRepairId), now)) return;
  std::fprintf(stderr,
               "warning: the cluster's clock is %lld s away from the clocks of this proxy and of "
               "the replicas. No key has an expiry time, so the proxy corrects it\n",
               static_cast<long long>(std::abs(time_.skew_ms()) / 1'000));
  time_.set_offset(offset);
  repairing_ = true;
  repaired_at_ = now;
}

}  // namespace annulus::proxy
