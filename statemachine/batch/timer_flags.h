// The values of CommandHeader::flags with which the cluster's own clients steer the clock and the
// timers of an entity service. They lie outside the body, so no forwarded bytes can imitate them.
#pragma once

#include <cstdint>

namespace annulus::statemachine {

/// From this feature level on, the flags are sent and obeyed, and a tick without one is refused.
constexpr std::uint16_t kTimerFlagsLevel = 6;

constexpr std::uint8_t kPlainTick = 0x08;
/// The tick marks the clock as provisional. While it is, a jump of the time is a correction, which
/// brings no timer closer.
constexpr std::uint8_t kProvisionalTick = 0x10;
/// The tick removes that mark after it has moved the clock.
constexpr std::uint8_t kConfirmingTick = 0x18;
/// A request to run timers postpones those of the first due entity instead.
constexpr std::uint8_t kPostponeTimers = 0x20;

constexpr bool is_tick_flag(std::uint8_t flags) {
  return flags == kPlainTick || flags == kProvisionalTick || flags == kConfirmingTick;
}
constexpr bool is_timer_flag(std::uint8_t flags) {
  return is_tick_flag(flags) || flags == kPostponeTimers;
}

}  // namespace annulus::statemachine
