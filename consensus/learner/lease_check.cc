#include "consensus/learner/lease_check.h"

namespace annulus::consensus {

Instance LeaseCheck::index(std::uint32_t config_epoch) {
  board_.wish_lease();
  const std::optional<IndexReport> report = board_.read();
  if (!report || report->lease_ends_us == 0 || report->config_epoch != config_epoch) {
    return kNoIndex;
  }
  // The process may have been paused since the turn began, so only the clock itself will do.
  return clock_.steady_us() < report->lease_ends_us ? report->index : kNoIndex;
}

}  // namespace annulus::consensus
