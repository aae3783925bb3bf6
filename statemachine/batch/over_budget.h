// The answer to an atomic group that has exceeded its budget (execution/worker/group_budget.h). Its
// status is kTooLarge, which all clients know to mean that nothing was changed. A mark tells it
// from that of a reply or a value that is too large, which has no bytes.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <span>

#include "statemachine/batch.h"

namespace annulus::statemachine {

inline constexpr std::array kOverBudgetMark{std::byte{0}, std::byte{'b'}};

inline bool is_over_budget(CommandStatus status, std::span<const std::byte> reply) {
  return status == CommandStatus::kTooLarge && std::ranges::equal(reply, kOverBudgetMark);
}

}  // namespace annulus::statemachine
