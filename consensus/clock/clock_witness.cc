#include "consensus/clock/clock_witness.h"

#include <algorithm>
#include <cstdlib>

#include "consensus/clock/majority_time.h"
#include "consensus/wire/clock_messages.h"

namespace annulus::consensus {

bool ClockWitness::on_frame(const Received& in, Nanos now, Effects& effects) {
  if (in.type != MessageType::kClockAsk) return false;
  const auto& ask = message<ClockAsk>(in.frame);
  const std::int64_t told_ms = ask.clamped_skew_ms();
  const bool is_alarm = std::abs(told_ms) > kClockToleranceMs;
  if (ask.has_skew != 0 && (is_alarm || now >= alarm_until_)) {
    skew_ms_ = told_ms;
    skew_expires_at_ = now + kSkewLifetime;
    if (is_alarm) alarm_until_ = now + kAlarmLifetime;
  }
  const auto calendar_us = std::clamp<std::int64_t>(host_.calendar_us(), 0, kClockReadingEnd - 1);
  effects.send_now(in.from, MessageType::kClockAnswer,
                   ClockAnswer{in.frame.header->sender_epoch, ask.asked_at_us,
                               static_cast<std::uint64_t>(calendar_us)});
  return true;
}

void ClockWitness::set_figures(OrderFigures& figures, Nanos now) const {
  const auto ahead_ms = static_cast<std::uint64_t>(std::max<std::int64_t>(skew_ms(now), 0));
  const auto behind_ms = static_cast<std::uint64_t>(std::max<std::int64_t>(-skew_ms(now), 0));
  figures[OrderFigure::kClockAheadMs].set(ahead_ms);
  figures[OrderFigure::kClockBehindMs].set(behind_ms);
  const std::uint64_t off_ms = ahead_ms + behind_ms;
  figures[OrderFigure::kClockSkewSeconds].set(off_ms > kClockToleranceMs ? off_ms / 1'000 : 0);
}

}  // namespace annulus::consensus
