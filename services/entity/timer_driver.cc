#include "services/entity/timer_driver.h"

#include <algorithm>
#include <bit>
#include <cstdio>
#include <utility>

#include "statemachine/batch/timer_flags.h"
#include "statemachine/partition_map.h"

namespace annulus::statemachine::entity {
namespace {

/// A driver that stands by reads the clock this often, and takes over if it has stopped.
constexpr Nanos kWatchInterval = 200 * kMillisecond;
constexpr Nanos kPatiencePerRank = 20 * kMillisecond;
/// A read of the clock rolls back speculation, so the driver that ticks reads it less often.
constexpr Nanos kRarerWhileTicking = 5;
/// A worker may execute all of them in one turn.
constexpr std::size_t kTimerRequestsMax = 8;
/// The ticks of one deadline fit, so an unanswered request holds up no others.
constexpr std::uint32_t kDriverWindow = 1'024;

}  // namespace

TimerDriver::TimerDriver(const Options& options, const ClientOptions& client,
                         const consensus::Configuration& configuration,
                         dataplane::Transport& transport, const consensus::HostClock& host)
    : patience_(kWatchInterval + options.rank * kPatiencePerRank),
      is_unreplicated_(client.client_server),
      clock_(host),
      client_(client, configuration, transport, *this) {
  if (!client.client_server) client_.attach(clock_.poll());
  for (const std::uint8_t id : options.services) services_.push_back({.id = id});
}

dataplane::PollResult TimerDriver::poll(Nanos now, std::uint32_t budget) {
  const Nanos saw_tick_before = saw_tick_at_;
  dataplane::PollResult turn = client_.poll(now, budget);
  const bool saw_tick = saw_tick_at_ != saw_tick_before;
  if (!prepare(now)) return {turn.work, std::min(turn.deadline, now + kTickInterval)};
  const std::uint32_t outstanding = client_.outstanding();
  for (std::size_t index = 0; index < services_.size(); ++index) {
    send_due(static_cast<std::uint8_t>(index), now);
    const Driven& service = services_[index];
    turn.deadline =
        std::min({turn.deadline, service.tick_at, service.stands_by ? service.ask_at : kNever});
  }
  // The tick that was answered may be an old one, so this follows the sending of a new one.
  if (saw_tick) clock_.poll().report_tick(now);
  return {turn.work, client_.outstanding() == outstanding && !saw_tick ? turn.deadline : now};
}

/// Returns true once it has the time and a session.
bool TimerDriver::prepare(Nanos now) {
  // No tick moves a clock back, so the first one need not wait for a reading of that clock.
  if (!clock_.is_known()) clock_.learn(0, {}, now);
  // The update tells the acceptors how far off they are, so a lead must be accepted before it.
  correct_time();
  clock_.update(now);

  const SessionState state = session_ ? client_.session_state(*session_) : SessionState::kClosed;
  if (state == SessionState::kReady) return clock_.is_known();
  // No tick can come until a client has closed its session, so clients must not wait for one.
  if (state == SessionState::kRefused) clock_.poll().report_tick(now);
  if (state == SessionState::kOpening || now < open_at_) return false;
  open_at_ = now + kWatchInterval;
  if (session_) client_.close_session(*session_, now);
  const auto opened = client_.open_session(kDriverWindow, sizeof(TimerStatusPart));
  session_ = opened ? std::optional(*opened) : std::nullopt;
  return false;
}

/// The time never goes back, so a lead over the acceptors is accepted and kept in the offset. For
/// the same reason, a large lag is made up only if the clocks are provisional.
void TimerDriver::correct_time() {
  std::optional<consensus::ClockOffset> offset = clock_.wanted_offset();
  if (!offset) {
    if (!clock_.is_wrong()) return;
    offset = clock_.corrected_offset();
    const bool lags = offset->ms < -consensus::kClockToleranceMs;
    if (lags && !std::ranges::all_of(services_, &Driven::is_provisional)) return;
  }
  if (offset->ms < 0) clock_.learn_time(clock_.now_ms() - offset->ms);
  if (offset->ms <= consensus::kClockToleranceMs) {
    offset->ms = 0;
  } else if (clock_.offset().ms == 0) {
    std::fprintf(
        stderr,
        "warning: now() of the entity services is %lld s ahead of the acceptors' clocks. "
        "It never goes back, so it keeps that lead; see \"Time and timers\" in the manual\n",
        static_cast<long long>(offset->ms / 1'000));
  }
  clock_.on_offset_stored(*offset);
}

bool TimerDriver::sends_flags() const {
  return is_unreplicated_ || client_.feature_level() >= kTimerFlagsLevel;
}

std::uint8_t TimerDriver::tick_flags(const Driven& service) {
  if (!sends_flags()) return 0;
  if (clock_.offset().is_provisional) return kProvisionalTick;
  if (!service.is_provisional || clock_.is_wrong()) return kPlainTick;
  const bool is_certain =
      is_unreplicated_ || clock_.poll().time().agreement == consensus::Agreement::kPrecise;
  return is_certain ? kConfirmingTick : kPlainTick;
}

/// What cannot be sent now is left to the next round.
void TimerDriver::send_due(std::uint8_t index, Nanos now) {
  Driven& service = services_[index];
  // Just before a tick, the clock shows whether another driver has ticked since the last one.
  if (now >= service.ask_at && (service.stands_by || now >= service.tick_at)) {
    service.ask_at = now + (service.stands_by ? patience_ : kRarerWhileTicking * patience_);
    submit_to_groups({.service = index, .kind = RequestKind::kTimerStatus, .flags = kReadOnly},
                     timer_status_request(), now);
  }
  if (now >= service.tick_at) {
    if (service.tick_ms == 0) service.ask_at = now + patience_;
    service.stands_by = false;
    service.tick_at = now + patience_ + kWatchInterval;
    service.ticked_at = now;
    service.earlier_tick_ms = std::exchange(service.tick_ms, time_ms());
    submit_to_groups({.service = index, .kind = RequestKind::kTick, .flags = tick_flags(service)},
                     tick_request(service.tick_ms), now);
    // A replica that is loading answers no tick, but this read shows that the tick was ordered.
    if (sends_flags() && now - saw_tick_at_ > kWatchInterval) {
      submit({.service = index, .kind = RequestKind::kReadEvents, .flags = kOrderedRead},
             read_events_request("", kNewEvents, 0), now);
    }
  }
  run_timers(index, now);
}

void TimerDriver::run_timers(std::uint8_t index, Nanos now) {
  Driven& service = services_[index];
  while (service.due.any() && service.running.count() < kTimerRequestsMax) {
    const auto key_class =
        static_cast<std::uint16_t>((service.last_class + 1U) % service.due.size());
    service.last_class = key_class;
    if (service.due[key_class] && !service.running[key_class]) {
      Request request{index, RequestKind::kRunTimers, key_class};
      if (service.refused[key_class]) request.flags = kPostponeTimers;
      service.running[key_class] = submit(request, run_timers_request(key_class), now);
      service.refused.reset(key_class);
    }
    service.due.reset(key_class);
  }
}

/// Each group answers by itself, so that one that is down stops no timers of the others.
void TimerDriver::submit_to_groups(Request request, std::string_view body, Nanos now) {
  for (std::uint64_t left = raw(client_.group_starts()); left != 0; left &= left - 1) {
    request.partition = static_cast<std::uint16_t>(std::countr_zero(left));
    submit(request, body, now);
  }
}

bool TimerDriver::submit(const Request& request, std::string_view body, Nanos now) {
  CHECK(session_.has_value());
  const std::span<const std::byte> bytes = std::as_bytes(std::span(body));
  const std::uint8_t id = services_[request.service].id;
  const bool has_one_class =
      request.kind == RequestKind::kRunTimers || request.kind == RequestKind::kReadEvents;
  const std::uint32_t place =
      has_one_class ? client_.place_of(id, bytes) : PartitionMap::answered_by(request.partition);
  if (client_.is_down(place)) return false;
  std::span<std::byte> room;
  const SubmitOutcome outcome = client_.submit_at(
      place, *session_, id, static_cast<std::uint8_t>(request.flags),
      static_cast<std::uint32_t>(bytes.size()), std::bit_cast<std::uint64_t>(request), now, room);
  if (outcome == SubmitOutcome::kAccepted) std::ranges::copy(bytes, room.begin());
  return outcome == SubmitOutcome::kAccepted;
}

void TimerDriver::on_completions(std::span<const Completion> completions, Nanos now) {
  for (const Completion& completion : completions) {
    const auto request = std::bit_cast<Request>(completion.tag);
    Driven& service = services_[request.service];
    const bool is_ok = completion.status == CommandStatus::kOk;
    const std::string_view reply(reinterpret_cast<const char*>(completion.reply.data()),
                                 completion.reply.size());
    if (request.kind == RequestKind::kRunTimers) {
      on_timers_run(request, completion.status, reply, now);
      continue;
    }
    if (!is_ok) continue;
    if (request.kind != RequestKind::kTimerStatus) saw_tick_at_ = now;
    if (request.kind == RequestKind::kReadEvents) continue;
    if (const auto status = decode_timer_status(reply)) {
      request.kind == RequestKind::kTick ? on_ticked(service, *status)
                                         : on_status(service, *status, now);
      learn(service, *status);
    }
  }
}

void TimerDriver::on_timers_run(const Request& request, CommandStatus status,
                                std::string_view reply, Nanos now) {
  Driven& service = services_[request.service];
  const bool has_more = status == CommandStatus::kOk && reply == kMoreTimersDue;
  const bool is_refused = status == CommandStatus::kNoSpace && sends_flags();
  service.running.reset(request.key_class);
  service.refused[request.key_class] = is_refused;
  service.due[request.key_class] = has_more || is_refused;
  if (!has_more) return;
  // An early tick would make recurring timers due again before any write has had its turn.
  service.tick_at = std::max(service.tick_at,
                             std::min(now + kTickIntervalMin, service.ticked_at + kTickInterval));
}

/// A driver that stands by runs timers too, because the one that ticks may be getting no answers.
void TimerDriver::learn(Driven& service, const TimerStatus& status) {
  // A clock that was set ahead keeps running from there, because timers would otherwise stop.
  const auto clock_ms = std::min<std::uint64_t>(status.clock_ms, consensus::kOrderedTimeMax);
  clock_.learn_time(static_cast<std::int64_t>(clock_ms));
  service.is_provisional = status.is_provisional;
  for (const std::uint32_t key_class : status.due_classes) service.due[key_class] = true;
}

void TimerDriver::on_ticked(Driven& service, const TimerStatus& status) {
  if (service.stands_by) return;
  std::uint64_t wait_ms = kTickInterval / kMillisecond;
  if (status.earliest_ms != 0) {
    wait_ms = std::min(wait_ms, status.earliest_ms - std::min(status.earliest_ms, service.tick_ms));
  }
  const Nanos wait = std::max(static_cast<Nanos>(wait_ms) * kMillisecond, kTickIntervalMin);
  service.tick_at = std::min(service.tick_at, service.ticked_at + wait);
}

/// The driver ticks unless this puts that off. So the clock also moves while the replicas are
/// loading, when they execute commands but answer nothing that needs all key classes.
void TimerDriver::on_status(Driven& service, const TimerStatus& status, Nanos now) {
  const bool is_own =
      status.clock_ms == service.tick_ms || status.clock_ms <= service.earlier_tick_ms;
  if (is_own || status.clock_ms <= service.seen_ms) return;
  if (time_ms() < status.clock_ms + kWatchInterval / kMillisecond) saw_tick_at_ = now;
  service.seen_ms = status.clock_ms;
  service.stands_by = true;
  service.ask_at = now + patience_;
  service.tick_at = service.ask_at + kWatchInterval;
}

}  // namespace annulus::statemachine::entity
