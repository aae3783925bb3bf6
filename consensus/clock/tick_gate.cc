#include "consensus/clock/tick_gate.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "consensus/clock/held_clock.h"
#include "consensus/clock/majority_time.h"
#include "consensus/wire/clock_messages.h"

namespace annulus::consensus {

TickGate::TickGate(const Configuration& configuration, Options options)
    : configuration_(configuration),
      options_(std::move(options)),
      clocks_(options_.reader != nullptr ? options_.reader->clocks() : 0),
      drivers_(kLearnersMax) {}

/// A driver shares the endpoint of its replica.
std::optional<std::size_t> TickGate::driver_at(const Endpoint& endpoint) const {
  const auto& learners = configuration_.learners;
  const auto found = std::ranges::find(learners, endpoint, &LearnerMember::endpoint);
  if (found == learners.end()) return std::nullopt;
  return static_cast<std::size_t>(found - learners.begin());
}

bool TickGate::on_frame(const Received& in, Nanos /*now*/, Effects& /*effects*/) {
  if (in.type != MessageType::kClockAsk) return false;
  const std::optional<std::size_t> index = driver_at(in.from);
  if (!index) return false;
  const auto& ask = message<ClockAsk>(in.frame);
  Driver& driver = drivers_[*index];
  if (driver.epoch != in.frame.header->sender_epoch) driver = {in.frame.header->sender_epoch};
  if (ask.has_skew != 0) driver.skew_ms = ask.clamped_skew_ms();
  return false;
}

/// Only a value that would otherwise have to wait is parsed.
bool TickGate::admits_late(const Candidate& value) {
  if (driver_at(value.from)) return true;
  for (std::size_t i = 0; i < clocks_.size(); ++i) {
    const Clock& clock = clocks_[i];
    if (value.arrived_us <= clock.current_until_us) continue;
    if (!options_.reader->reads_clock(value.bytes, i)) continue;
    has_waiting_ = true;
    wants_tick_ |= value.arrived_us > clock.proposed_until_us;
    return false;
  }
  return true;
}

void TickGate::note_ticks(const Candidate& value, Instance instance) {
  const std::optional<std::size_t> driver = driver_at(value.from);
  for (std::size_t i = 0; driver && i < clocks_.size(); ++i) {
    const std::int64_t tick_ms = options_.reader->tick_ms(value.bytes, i);
    if (tick_ms == 0) continue;
    const std::int64_t until_us =
        creation_us(tick_ms, drivers_[*driver], value.arrived_us) + kTickAgeMax / kMicrosecond;
    Clock& clock = clocks_[i];
    if (until_us <= clock.proposed_until_us) continue;
    clock.proposed = instance;
    clock.proposed_until_us = until_us;
    wants_tick_ = false;
    next_driver_ = *driver;
    if (clock.awaited) continue;
    clock.awaited = instance;
    clock.awaited_until_us = until_us;
  }
}

/// A tick may have waited in a socket, or have been sent again, so its arrival is only a bound.
std::int64_t TickGate::creation_us(std::int64_t tick_ms, const Driver& driver,
                                   std::int64_t arrived_us) const {
  // A driver whose clock is held reports no skew, and its ticks have no age.
  if (is_clock_held()) return arrived_us;
  const std::int64_t steady_us = options_.host->steady_us();
  const std::int64_t age_ms = options_.host->calendar_us() / 1'000 - driver.skew_ms - tick_ms;
  // The skew is that of the service whose clock is most wrong, so it may not apply to this one.
  const bool is_other_time =
      age_ms > kClockToleranceMs && std::abs(driver.skew_ms) > kClockToleranceMs;
  if (age_ms < 0 || is_other_time) return arrived_us;
  return std::min(arrived_us, steady_us - std::min(age_ms, kClockToleranceMs) * 1'000);
}

bool TickGate::on_decided(Instance decided_below) {
  bool has_advanced = false;
  for (Clock& clock : clocks_) {
    while (clock.awaited && *clock.awaited < decided_below) {
      clock.current_until_us = std::exchange(clock.awaited_until_us, clock.proposed_until_us);
      clock.awaited =
          clock.awaited == clock.proposed ? std::nullopt : std::optional(clock.proposed);
      has_advanced = true;
    }
  }
  if (!has_advanced) return false;
  all_current_until_us_ = std::ranges::min(clocks_, {}, &Clock::current_until_us).current_until_us;
  wants_tick_ = false;
  return std::exchange(has_waiting_, false);
}

/// The driver that ticked last may have failed, so the others follow in turn. Asking all at once
/// would multiply the ticks of a cluster that is only overloaded.
void TickGate::request_ticks(Nanos now, Effects& effects) {
  if (!wants_tick_ || now < request_at_ || effects.room() == 0) return;
  request_at_ = now + kRequestInterval;
  const auto& learners = configuration_.learners;
  for (std::size_t tried = 0; tried < learners.size(); ++tried) {
    const std::size_t i = next_driver_++ % learners.size();
    if (learners[i].id == kNoNode || drivers_[i].epoch == 0) continue;
    const ClockAnswer request{.epoch = drivers_[i].epoch, .asked_at_us = ClockAnswer::kWantsTick};
    effects.send_now(learners[i].endpoint, MessageType::kClockAnswer, request).is_datagram = true;
    return;
  }
}

void TickGate::clear() {
  std::ranges::fill(clocks_, Clock{});
  all_current_until_us_ = kLongAgo;
  has_waiting_ = wants_tick_ = false;
}

}  // namespace annulus::consensus
