// The memory limit of a service while it replays the log of a release that did not order limits.
// That log does not record which writes were refused, so a different limit may drop acknowledged
// writes. This class stops the replica where that may have happened. ReplicatedLimits owns it.
#pragma once

#include <cstdint>

#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine {

/// Both checks are for a state that holds no limit yet, and no command may be executing.
struct UnloggedLimit {
  std::uint8_t service_id = 0;
  const char* name = nullptr;
  const MemoryLimit* service = nullptr;
  std::uint64_t configured_bytes = 0;
  std::uint64_t upgrade_bytes = 0;  // see LimitOptions
  bool is_replicated = false;

  bool is_confirmed() const { return upgrade_bytes != 0 && upgrade_bytes != ~std::uint64_t{0}; }
  std::uint64_t bytes() const { return is_confirmed() ? upgrade_bytes : configured_bytes; }
  /// Ends the process if writes were refused under a limit that the operator has not confirmed.
  void check_refusals() const;
  /// Ends the process if the replay may have had other results than under the first ordered limit.
  void check_against(std::uint64_t first_bytes) const;
};

}  // namespace annulus::statemachine
