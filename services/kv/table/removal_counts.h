// How many expired keys and fields, and evicted keys, a replica has removed since it started, for
// INFO. The counts are not part of the replicated state, and an undo does not take them back.
#pragma once

#include <array>
#include <cstdint>

#include "services/kv/kv_removals.h"
#include "services/kv/table/kv_clocks.h"

namespace annulus::statemachine::kv {

/// The counts of a key class belong to the owner of that class.
class RemovalCounts {
 public:
  void set_origin(std::uint64_t origin) { origin_ = origin; }
  void count_expired(std::uint32_t key_class) { ++classes_[key_class].expired; }
  void count_evicted(std::uint32_t key_class) { ++classes_[key_class].evicted; }
  void count_expired_fields(std::uint32_t key_class, std::uint64_t count) {
    classes_[key_class].expired_fields += count;
  }

  KvRemovals sum(const KeyClasses& classes) const {
    KvRemovals total{};
    for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
      total += {origin_, classes_[c].expired, classes_[c].evicted, classes_[c].expired_fields, 0};
    }
    return total;
  }

 private:
  struct Counts {
    std::uint64_t expired = 0;
    std::uint64_t evicted = 0;
    std::uint64_t expired_fields = 0;
  };

  std::uint64_t origin_ = 0;
  alignas(64) std::array<Counts, kKeyClasses> classes_{};
};

}  // namespace annulus::statemachine::kv
