#include "proxy/cluster/clock_sync.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <string>
#include <utility>

#include "services/entity/entity_protocol.h"
#include "statemachine/batch/timer_flags.h"

namespace annulus::proxy {
namespace {

using statemachine::kv::KvOp;

/// A key expires at most this late.
constexpr Nanos kTellInterval = 10 * kMillisecond;
/// This applies while no key is known to expire, so that applications without expiry pay less.
constexpr Nanos kUnusedInterval = 100 * kMillisecond;
/// A tick removes about as many keys as have got an expiry time since the last one. After so many,
/// the next tick is due as soon as the clock has moved, which keeps its work short.
constexpr std::uint64_t kExpiriesPerTick = 512;
/// The status says whether any key expires. It is asked for sooner while none is known to.
constexpr Nanos kAskInterval = kSecond;

enum OwnCommand : std::uint8_t { kTimeId, kKeeperId, kEntityMarkId };

}  // namespace

ClockSync::ClockSync(ThreadState& state, statemachine::Client& client, SessionPool& sessions,
                     StatusSink& sink)
    : state_(state), client_(client), sessions_(sessions), sink_(sink) {
  state.clock = &time_;
  if (state.shared.is_replicated && state.options.services.kv != 0) {
    client.attach(time_.poll());
  }
}

Nanos ClockSync::tick_interval(Nanos now) const {
  if (ticks_.expiries_since >= kExpiriesPerTick) return kMillisecond;
  return is_in_use(now) ? kTellInterval : kUnusedInterval;
}

void ClockSync::tell_time(const statemachine::SessionHandle* session, Nanos now) {
  if (now - ticks_.sent_at >= tick_interval(now)) send_time(session, now);
}

bool ClockSync::precedes_read(std::uint32_t place, bool counts_keys, Nanos now) {
  if (counts_keys || place == statemachine::PartitionMap::kSeveral) {
    tell_time(nullptr, now);
    return ticks_in_flight_ != 0;
  }
  // Only ticks remove the expired keys that nobody reads. The read does not wait for this one.
  if (may_have_expiry_ && now - ticks_.sent_at >= kUnusedInterval) {
    tell_time(nullptr, now);
  }
  ask_status_if_old(now);
  return false;
}

void ClockSync::on_clock_behind(std::uint64_t time_ms) {
  ticks_.wanted_ms = std::max(ticks_.wanted_ms, time_ms);
}

/// A read asks again until it is answered, so a tick that cannot be sent now is not remembered.
void ClockSync::send_wanted_ticks(Nanos now) {
  const std::uint64_t wanted = std::exchange(ticks_.wanted_ms, 0);
  if (wanted > ticks_.sent_ms || (wanted != 0 && now - ticks_.sent_at >= kUnusedInterval)) {
    send_time(nullptr, now);
  }
}

/// The command will look for a session in the same order. If none takes the time now, the next
/// command tries again.
void ClockSync::send_time(const statemachine::SessionHandle* session, Nanos now) {
  SessionPool::Group& group = sessions_.group(false);
  if (!keeper_.is_settled()) return;
  const statemachine::kv::KvRequest request{.op = KvOp::kTime, .first = time_.now_ms()};
  for (std::size_t tried = 0; tried < group.handles.size(); ++tried, group.advance()) {
    std::span<std::byte> body;
    const auto outcome = client_.submit_at(
        statemachine::PartitionMap::kAnyGroup, session != nullptr ? *session : group.current(),
        state_.options.services.kv, 0, body_bytes(request), tag_for(kTimeId), now, body,
        state_.options.deadline, state_.options.stream(OwnStream::kWrites));
    if (outcome != statemachine::SubmitOutcome::kAccepted) {
      if (session != nullptr) return;
      continue;
    }
    encode_tick(request, body);
    ticks_ = {now, static_cast<std::uint64_t>(request.first)};
    ++ticks_in_flight_;
    state_.counters[ProxyCounter::kTimesTold].add();
    if (!is_in_use(now)) keeper_.want_status();
    ask_status_if_old(now);
    return;
  }
}

void ClockSync::encode_tick(const statemachine::kv::KvRequest& request,
                            std::span<std::byte> body) const {
  encode(request, body);
  if ((state_.events & redis::kEventsOfTicks) != 0) {
    redis::set_tick_events(body, state_.events);
  }
}

bool ClockSync::send_search(std::uint32_t place, std::uint64_t tag, Nanos now) {
  namespace kv = statemachine::kv;
  std::array<std::byte, sizeof(kv::KvHead) + sizeof(u64le)> body{};
  encode_tick({.op = KvOp::kTime, .flags = kv::kSearch, .first = time_.now_ms()}, body);
  ask_status_if_old(now);
  return sessions_.submit_own(statemachine::PartitionMap::answered_by(place), 0, body, tag, now);
}

bool ClockSync::mark_entity_clocks(Nanos now) {
  const bool repairs = time_.is_known();
  // A time in the past leaves it at the mark, under which the drivers make up a lag.
  const std::int64_t time_ms = repairs ? time_.now_ms() - time_.corrected_offset().ms : 1;
  const std::string tick = statemachine::entity::tick_request(static_cast<std::uint64_t>(time_ms));
  const std::uint8_t flags = repairs ? statemachine::kRepairTick : statemachine::kProvisionalTick;
  const auto mark = [&](std::uint8_t service, statemachine::SessionHandle session) {
    std::span<std::byte> body;
    const auto outcome =
        client_.submit_at(statemachine::PartitionMap::kAnyGroup, session, service, flags,
                          static_cast<std::uint32_t>(tick.size()), tag_for(kEntityMarkId), now,
                          body, state_.options.deadline, state_.options.stream(OwnStream::kWrites));
    if (outcome != statemachine::SubmitOutcome::kAccepted) return false;
    std::ranges::copy(std::as_bytes(std::span(tick)), body.begin());
    return true;
  };
  return std::ranges::all_of(state_.options.own_services, [&](const OwnService& own) {
    return !own.has_entities ||
           std::ranges::any_of(sessions_.group(false).handles, std::bind_front(mark, own.id));
  });
}

void ClockSync::ask_status_if_old(Nanos now) {
  if (now - keeper_.status_asked_at() >= kAskInterval) keeper_.want_status();
}

/// Sends a request to its key's partition, or to all if it has no key.
bool ClockSync::submit(const statemachine::kv::KvRequest& request, Nanos now) {
  std::array<std::byte, 128> memory{};
  CHECK(body_bytes(request) <= memory.size());
  const auto body = std::span(memory).first(body_bytes(request));
  encode(request, body);
  const std::uint32_t place = request.key.empty()
                                  ? statemachine::PartitionMap::kSeveral
                                  : client_.place_of(state_.options.services.kv, body);
  return sessions_.submit_own(place, read_only(request.op) ? statemachine::kReadOnly : 0, body,
                              tag_for(kKeeperId), now);
}

void ClockSync::poll(Nanos now) {
  if (state_.options.services.kv == 0) return;
  send_wanted_ticks(now);
  if (sink_.wants_status()) keeper_.want_status();
  if (const auto request = keeper_.poll(now); request && submit(*request, now)) {
    keeper_.on_submitted(*request, now);
  }
  // The threads' counters are added up, so only one of them publishes the skew.
  if (now - skew_published_at_ >= kAskInterval && state_.is_first()) {
    skew_published_at_ = now;
    state_.counters[ProxyCounter::kClockSkewSeconds].set(
        static_cast<std::uint64_t>(std::abs(time_.skew_ms())) / 1'000);
  }
}

void ClockSync::on_answer(const statemachine::Completion& completion, Nanos now) {
  const bool is_ok = completion.status == statemachine::CommandStatus::kOk;
  if (id_of(completion) == kTimeId) {
    --ticks_in_flight_;
    if (is_ok) time_.learn_time(statemachine::kv::decode_integer(completion.reply));
    return;
  }
  if (id_of(completion) == kEntityMarkId) return;
  if (is_ok) sessions_.set_cluster_silent(false);
  if (const auto status = keeper_.on_answer(completion.status, completion.reply, now)) {
    state_.expiring_keys = status->expiring;
    may_have_expiry_ = status->expiring != 0;
    sink_.on_status(*status, keeper_.status_asked_at());
  }
  if (const std::string warning = keeper_.take_warning(); !warning.empty()) {
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
  }
}

}  // namespace annulus::proxy
