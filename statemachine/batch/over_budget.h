// The answer to an atomic group that has exceeded its budget (execution/worker/group_budget.h). Its
// status is kTooLarge, which all clients know to mean that nothing was changed. A mark tells it
// from that of a reply or a value that is too large, which has no bytes.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <span>
#include <string_view>

#include "statemachine/batch.h"

namespace annulus::statemachine {

inline constexpr std::array kOverBudgetMark{std::byte{0}, std::byte{'b'}};

/// The reply of a group that is refused with kTooLarge at a write without an inverse.
inline constexpr std::string_view kCannotUndoText =
    "ERR a write could not be undone if a later command failed, so nothing was changed: it flushes "
    "or follows the removal of over 256 MiB, or its service has no inverse; send the scripts, "
    "ranges and stored results behind it separately, and see that the other commands fit into "
    "memory";

inline bool is_over_budget(CommandStatus status, std::span<const std::byte> reply) {
  return status == CommandStatus::kTooLarge && std::ranges::equal(reply, kOverBudgetMark);
}

}  // namespace annulus::statemachine
