// A command such as a script may find only while it runs that it needs a key of another group of
// replicas. Its service then undoes it, and answers kOtherPartition with an explanation. A group
// that merely has no part in a command gives that status without any bytes.
#pragma once

#include <cstddef>
#include <cstdint>

#include "statemachine/batch.h"

namespace annulus::statemachine {

constexpr bool is_border_refusal(CommandStatus status, std::size_t reply_bytes) {
  return status == CommandStatus::kOtherPartition && reply_bytes != 0;
}

}  // namespace annulus::statemachine
