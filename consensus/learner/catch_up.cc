#include "consensus/learner/catch_up.h"

#include <algorithm>

namespace annulus::consensus {

void CatchUp::update(Instance next, Instance decided_below, Nanos now) {
  const bool was_measuring = is_far_behind();
  if (decided_below > next + window_) {
    is_far_behind_ = true;
    beyond_window_at_ = now;
  } else if (decided_below <= next + kNear || now - beyond_window_at_ >= kWithinWindowFor) {
    is_far_behind_ = false;
  }
  if (was_measuring && now - period_.began_at < kPeriod) return;
  const std::uint64_t value_bytes = std::max<std::uint64_t>(recent_bytes_ / kRecentValues, 1);
  const std::uint64_t done =
      period_.values + (recovered_bytes_ - period_.recovered_bytes) / value_bytes;
  const bool has_lost = was_measuring && period_.decided_below + done < decided_below;
  periods_lost_ = has_lost ? std::min(periods_lost_ + 1, kPeriodsUntilLosing) : 0;
  period_ = {now, decided_below, recovered_bytes_};
}

}  // namespace annulus::consensus
