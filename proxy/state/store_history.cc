#include "proxy/state/store_history.h"

#include <algorithm>

namespace annulus::proxy {

std::uint64_t StoreHistory::note_size(std::uint64_t used_bytes) {
  std::uint64_t peak = peak_bytes_;
  while (peak < used_bytes && !peak_bytes_.compare_exchange_weak(peak, used_bytes)) continue;
  return std::max(peak, used_bytes);
}

void StoreHistory::note_removals(const statemachine::kv::KvRemovals& removals) {
  constexpr std::size_t kOriginsMax = 1'024;
  const std::lock_guard lock(mutex_);
  if (missed_.size() == kOriginsMax) missed_.clear();
  const Counts told{removals.expired, removals.evicted, removals.expired_fields};
  const auto [entry, is_new_origin] = missed_.try_emplace(removals.origin.get());
  Counts& missed = entry->second;
  for (const auto count : {&Counts::expired, &Counts::evicted, &Counts::expired_fields}) {
    if (is_new_origin) missed.*count = total_.*count - std::min(total_.*count, told.*count);
    total_.*count = std::max(total_.*count, told.*count + missed.*count);
  }
}

StoreHistory::Counts StoreHistory::removals_since_reset() const {
  const std::lock_guard lock(mutex_);
  return {total_.expired - at_reset_.expired, total_.evicted - at_reset_.evicted,
          total_.expired_fields - at_reset_.expired_fields};
}

void StoreHistory::reset_removals() {
  const std::lock_guard lock(mutex_);
  at_reset_ = total_;
}

}  // namespace annulus::proxy
