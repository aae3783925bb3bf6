// The values that a replica has sequenced lately. It is not replicated state: it only tells whether
// the reads of a queried value may be answered now. The sequencer owns it.
#pragma once

#include <bit>
#include <cstdint>
#include <vector>

#include "consensus/types.h"
#include "dataplane/result.h"

namespace annulus::statemachine {

/// Each value has one slot, by its id. A later value with the same slot replaces it.
class RecentValues {
 public:
  /// `slots` is a power of two.
  explicit RecentValues(std::uint32_t slots) : ids_(slots) { CHECK(std::has_single_bit(slots)); }

  void insert(const consensus::ValueId& id) { ids_[slot_of(id)] = id; }
  bool contains(const consensus::ValueId& id) const {
    return ids_[slot_of(id)] == id && id.sequence != 0;
  }

 private:
  std::size_t slot_of(const consensus::ValueId& id) const {
    // The values of one proposer take consecutive slots, from a start of its own.
    const std::uint64_t start = (id.epoch ^ raw(id.proposer)) * 0x9e3779b97f4a7c15ULL >> 32U;
    return (start + id.sequence) & (ids_.size() - 1);
  }

  std::vector<consensus::ValueId> ids_;
};

}  // namespace annulus::statemachine
