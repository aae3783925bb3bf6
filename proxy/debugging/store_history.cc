#include "proxy/debugging/store_history.h"

#include <algorithm>

namespace annulus::proxy {

std::uint64_t StoreHistory::note_size(std::uint64_t used_bytes) {
  const std::lock_guard lock(mutex_);
  peak_bytes_ = std::max(peak_bytes_, used_bytes);
  return peak_bytes_;
}

void StoreHistory::note_removals(const statemachine::kv::KvRemovals& removals) {
  constexpr std::size_t kOriginsMax = 1'024;
  const std::lock_guard lock(mutex_);
  if (missed_.size() == kOriginsMax) missed_.clear();
  const Counts told{removals.expired, removals.evicted};
  const Counts behind{total_.expired - std::min(total_.expired, told.expired),
                      total_.evicted - std::min(total_.evicted, told.evicted)};
  const Counts missed = missed_.try_emplace(removals.origin.get(), behind).first->second;
  total_ = {std::max(total_.expired, told.expired + missed.expired),
            std::max(total_.evicted, told.evicted + missed.evicted)};
}

StoreHistory::Counts StoreHistory::removals_since_reset() const {
  const std::lock_guard lock(mutex_);
  return {total_.expired - at_reset_.expired, total_.evicted - at_reset_.evicted};
}

void StoreHistory::reset_removals() {
  const std::lock_guard lock(mutex_);
  at_reset_ = total_;
}

}  // namespace annulus::proxy
