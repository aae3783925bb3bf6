// How often segments of a service were split, merged or compacted. Each worker counts its own in
// plain numbers, to be read while nothing is executed.
#pragma once

#include <cstdint>

namespace annulus::statemachine {

struct SegmentChanges {
  std::uint64_t split = 0;
  std::uint64_t merged = 0;  // on their own account, not with a split
  std::uint64_t compacted = 0;

  SegmentChanges& operator+=(const SegmentChanges& other) {
    split += other.split;
    merged += other.merged;
    compacted += other.compacted;
    return *this;
  }
};

}  // namespace annulus::statemachine
