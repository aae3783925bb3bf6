#include "consensus/clock/clock_witness.h"

#include <algorithm>

#include "consensus/wire/clock_messages.h"

namespace annulus::consensus {

void ClockWitness::on_ask(const Received& in, Nanos now, Effects& effects) {
  const auto& ask = message<ClockAsk>(in.frame);
  if (ask.has_skew != 0) {
    skew_ms_ = std::clamp(static_cast<std::int64_t>(ask.skew_ms.get()), -kClockReadingEnd,
                          kClockReadingEnd);
    skew_expires_at_ = now + kSkewLifetime;
  }
  const auto calendar_us = std::clamp<std::int64_t>(host_.calendar_us(), 0, kClockReadingEnd - 1);
  effects.send_now(in.from, MessageType::kClockAnswer,
                   ClockAnswer{in.frame.header->sender_epoch, ask.asked_at_us,
                               static_cast<std::uint64_t>(calendar_us)});
}

}  // namespace annulus::consensus
