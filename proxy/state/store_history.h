// What INFO says about the store's past: its peak size, and what has expired or was
// evicted. All threads of a proxy share it. Any replica may answer, and each counts from its own
// start, so this class joins their counts into totals that never fall.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>

#include "services/kv/kv_removals.h"

namespace annulus::proxy {

class StoreHistory {
 public:
  struct Counts {
    std::uint64_t expired = 0;
    std::uint64_t evicted = 0;
    std::uint64_t expired_fields = 0;
  };

  /// Returns the highest size so far.
  std::uint64_t note_size(std::uint64_t used_bytes);
  void note_removals(const statemachine::kv::KvRemovals& removals);
  Counts removals_since_reset() const;
  void reset_removals();

 private:
  std::atomic<std::uint64_t> peak_bytes_{0};  // It publishes nothing.
  mutable std::mutex mutex_;  // It guards the rest, which only INFO and CONFIG RESETSTAT use.
  Counts total_;
  Counts at_reset_;
  /// What the replicas of each KvRemovals::origin have not counted.
  std::map<std::uint64_t, Counts> missed_;
};

}  // namespace annulus::proxy
