// The values of CommandHeader::flags with which the cluster's own clients steer the clock and the
// timers of an entity service. They lie outside the body, so no forwarded bytes can imitate them.
#pragma once

#include <cstdint>

#include "consensus/rules.h"

namespace annulus::statemachine {

constexpr std::uint8_t kPlainTick = 0x08;
/// The tick marks the clock as provisional. While it is, a jump of the time is a correction, which
/// brings no timer closer.
constexpr std::uint8_t kProvisionalTick = 0x10;
/// The tick removes that mark after it has moved the clock.
constexpr std::uint8_t kConfirmingTick = 0x18;
/// A request to run timers postpones those of the first due entity instead.
constexpr std::uint8_t kPostponeTimers = 0x20;

/// With this bit, a plain or provisional tick says that no majority of clocks has just confirmed
/// its time. Its driver may have missed a repair, so it cannot move the clock far.
constexpr std::uint8_t kUnvouchedBit = 0x20;
constexpr std::uint64_t kUnvouchedStepMsMax = 5'000;
/// The operator's repair. It sets a wrong time right without moving a timer, and marks the clock.
constexpr std::uint8_t kRepairTick = 0x38;

constexpr bool is_unvouched_tick(std::uint8_t flags) {
  return flags == (kPlainTick | kUnvouchedBit) || flags == (kProvisionalTick | kUnvouchedBit);
}
constexpr bool is_tick_flag(std::uint8_t flags) {
  return flags == kPlainTick || flags == kProvisionalTick || flags == kConfirmingTick ||
         flags == kRepairTick || is_unvouched_tick(flags);
}
constexpr bool is_timer_flag(std::uint8_t flags, consensus::Rules rules) {
  if (flags == kRepairTick || is_unvouched_tick(flags)) return rules.repairs_clock();
  return is_tick_flag(flags) || flags == kPostponeTimers;
}

}  // namespace annulus::statemachine
