#include "services/entity/timer_driver.h"

#include <algorithm>
#include <bit>
#include <cstdlib>
#include <utility>

#include "consensus/wire/clock_messages.h"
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
/// An unanswered request keeps later ones out of the proposer's window, and commands wait for them.
constexpr Nanos kRequestDeadline = kSecond;
constexpr Nanos kSupportLookInterval = 5 * kMillisecond;

using Support = consensus::ClusterClock::Support;

/// A tick must not wait for a read, which a loading replica may answer only much later.
ClientOptions with_independent_commands(ClientOptions options) {
  options.reorders_reads = true;
  return options;
}

}  // namespace

TimerDriver::TimerDriver(const Options& options, const ClientOptions& client,
                         const consensus::Configuration& configuration,
                         dataplane::Transport& transport, const consensus::HostClock& host)
    : patience_(kWatchInterval + options.rank * kPatiencePerRank),
      is_unreplicated_(client.client_server),
      clock_(host),
      client_(with_independent_commands(client), configuration, transport, *this) {
  if (!client.client_server) client_.attach(clock_.poll());
  for (const std::uint8_t id : options.services) services_.push_back({.id = id});
}

dataplane::PollResult TimerDriver::poll(Nanos now, std::uint32_t budget) {
  dataplane::PollResult turn = client_.poll(now, budget);
  if (!prepare(now)) return {turn.work, std::min(turn.deadline, now + kTickInterval)};
  const std::uint32_t outstanding = client_.outstanding();
  const bool is_tick_wanted = clock_.poll().take_tick_request();
  for (std::size_t index = 0; index < services_.size(); ++index) {
    Driven& service = services_[index];
    if (is_tick_wanted) {
      service.tick_at = std::min(service.tick_at, service.ticked_at + kTickIntervalMin);
    }
    send_due(static_cast<std::uint8_t>(index), now);
    turn.deadline =
        std::min({turn.deadline, service.tick_at, service.stands_by ? service.ask_at : kNever});
  }
  return {turn.work, client_.outstanding() == outstanding ? turn.deadline : now};
}

/// Returns true once it has the time and a session.
bool TimerDriver::prepare(Nanos now) {
  // No tick moves a clock back, so the first one need not wait for a reading of that clock.
  if (!clock_.is_known()) clock_.learn(0, {}, now);
  correct_time(now);
  clock_.update(now);

  const SessionState state = session_ ? client_.session_state(*session_) : SessionState::kClosed;
  if (state == SessionState::kReady) return clock_.is_known();
  if (state == SessionState::kOpening || now < open_at_) return false;
  open_at_ = now + kWatchInterval;
  if (session_) client_.close_session(*session_, now);
  const auto opened = client_.open_session(kDriverWindow, sizeof(TimerStatusPart));
  session_ = opened ? std::optional(*opened) : std::nullopt;
  return false;
}

/// The services do not jump with the acceptors' clocks, because those may all have been set
/// wrongly. The acceptors raise an alarm for the difference.
void TimerDriver::correct_time(Nanos now) {
  if (!clock_.is_known()) return;
  std::optional<consensus::ClockOffset> offset = clock_.wanted_offset();
  if (!offset && clock_.is_wrong()) offset = clock_.corrected_offset();
  if (offset) {
    for (Driven& service : services_) service.lead_ms += offset->ms - clock_.offset().ms;
    clock_.on_offset_stored(*offset);
  }
  std::int64_t error_ms = 0;
  for (Driven& service : services_) {
    if (service.lead_ms != 0) settle_lead(service, now);
    if (std::abs(service.lead_ms) > std::abs(error_ms)) error_ms = service.lead_ms;
  }
  clock_.poll().set_lead(error_ms);
}

/// A small lead goes into the driver's clock, which loses it by slowing down. A large lag is made
/// up only while the service's clock is provisional, because it would otherwise fire timers early.
void TimerDriver::settle_lead(Driven& service, Nanos now) {
  const bool is_small = std::abs(service.lead_ms) <= consensus::kClockToleranceMs;
  if (service.lead_ms > 0) {
    if (is_small) clock_.learn_time(clock_.now_ms() + std::exchange(service.lead_ms, 0));
  } else if (is_small || (service.is_provisional && now >= service.keeps_lag_until)) {
    if (clock_.recent_support() == Support::kVouched) service.lead_ms = 0;
  }
}

std::uint64_t TimerDriver::time_ms(const Driven& service) {
  return static_cast<std::uint64_t>(
      std::clamp<std::int64_t>(calendar_ms() + service.lead_ms, 1, consensus::kOrderedTimeMax));
}

/// After an outage, the service would refuse the jump of a tick that no majority vouches for. The
/// driver therefore waits for readings, and a little longer if the first ones disagree.
bool TimerDriver::can_tick(Nanos now) {
  const Support support = clock_.recent_support();
  if (support == Support::kUnknown) unsupported_at_ = now;
  return support == Support::kVouched ||
         now - unsupported_at_ >= consensus::ClusterClock::kStartPatience;
}

std::uint8_t TimerDriver::tick_flags(const Driven& service) {
  const std::uint8_t flags = clock_.offset().is_provisional ? kProvisionalTick : kPlainTick;
  if (service.lead_ms != 0 || clock_.recent_support() != Support::kVouched) {
    return flags | kUnvouchedBit;
  }
  if (flags != kPlainTick || !service.is_provisional || service.lead_ms < 0 || clock_.is_wrong()) {
    return flags;
  }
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
  if (now >= service.tick_at) tick(index, now);
  if (runs_timers_.load(std::memory_order_relaxed)) run_timers(index, now);
}

void TimerDriver::tick(std::uint8_t index, Nanos now) {
  Driven& service = services_[index];
  if (!can_tick(now)) {
    service.tick_at = now + kSupportLookInterval;
    return;
  }
  if (service.tick_ms == 0) service.ask_at = now + patience_;
  service.stands_by = false;
  service.tick_at = now + patience_ + kWatchInterval;
  service.ticked_at = now;
  service.earlier_tick_ms = std::exchange(service.tick_ms, time_ms(service));
  Request request{index, RequestKind::kTick, ++service.tick_number, 0, tick_flags(service)};
  const std::string body = tick_request(service.tick_ms);
  // Commands wait for the tick, so it is also sent if no group has answered lately.
  if (!submit_to_groups(request, body, now)) {
    request.partition = PartitionMap::kAnyGroup;
    submit(request, body, now);
  }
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
      const std::string body = run_timers_request(key_class, service.extra_growth[key_class]);
      service.running[key_class] = submit(request, body, now);
      service.refused.reset(key_class);
    }
    service.due.reset(key_class);
  }
}

/// Each group answers by itself, so that one that is down stops no timers of the others.
bool TimerDriver::submit_to_groups(Request request, std::string_view body, Nanos now) {
  bool has_sent = false;
  for (std::uint64_t left = raw(client_.group_starts()); left != 0; left &= left - 1) {
    request.partition = static_cast<std::uint16_t>(std::countr_zero(left));
    has_sent |= submit(request, body, now);
  }
  return has_sent;
}

bool TimerDriver::submit(const Request& request, std::string_view body, Nanos now) {
  CHECK(session_.has_value());
  const std::span<const std::byte> bytes = std::as_bytes(std::span(body));
  const std::uint8_t id = services_[request.service].id;
  std::uint32_t place = PartitionMap::answered_by(request.partition);
  if (request.kind == RequestKind::kRunTimers) place = client_.place_of(id, bytes);
  if (request.partition == PartitionMap::kAnyGroup) place = PartitionMap::kAnyGroup;
  if (client_.is_down(place)) return false;
  std::span<std::byte> room;
  const SubmitOutcome outcome =
      client_.submit_at(place, *session_, id, static_cast<std::uint8_t>(request.flags),
                        static_cast<std::uint32_t>(bytes.size()),
                        std::bit_cast<std::uint64_t>(request), now, room, kRequestDeadline);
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
    if (const auto status = decode_timer_status(reply)) {
      request.kind == RequestKind::kTick ? on_ticked(service, request, *status, now)
                                         : on_status(service, *status, now);
      learn(service, *status);
    }
  }
}

void TimerDriver::on_timers_run(const Request& request, CommandStatus status,
                                std::string_view reply, Nanos now) {
  Driven& service = services_[request.service];
  std::uint32_t& growth = service.extra_growth[request.key_class];
  const std::optional<std::uint32_t> next =
      status == CommandStatus::kOk ? next_timer_growth(growth, reply) : std::nullopt;
  growth = next.value_or(0);
  const bool has_more = next.has_value();
  const bool is_refused = status == CommandStatus::kNoSpace;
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
  const std::int64_t lead_ms = static_cast<std::int64_t>(clock_ms) - calendar_ms();
  service.lead_ms = std::max(service.lead_ms, lead_ms - 1);
  service.is_provisional = status.is_provisional;
  for (const std::uint32_t key_class : status.due_classes) service.due[key_class] = true;
}

void TimerDriver::on_ticked(Driven& service, const Request& tick, const TimerStatus& status,
                            Nanos now) {
  // The service has refused the tick's time, as it does after a repair. The driver continues from
  // the service's time, and its readings from before the repair must not undo that.
  if (tick.key_class == service.tick_number &&
      status.clock_ms + kUnvouchedStepMsMax < service.tick_ms) {
    service.lead_ms -= static_cast<std::int64_t>(service.tick_ms - status.clock_ms);
    service.keeps_lag_until = now + consensus::ClockPoll::kRecentAgeMax;
    service.tick_ms = service.earlier_tick_ms = service.seen_ms = status.clock_ms;
    service.tick_at = now;
  }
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
  service.seen_ms = status.clock_ms;
  service.stands_by = true;
  service.ask_at = now + patience_;
  service.tick_at = service.ask_at + kWatchInterval;
}

}  // namespace annulus::statemachine::entity
