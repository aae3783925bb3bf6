// What the sender of a link records about its unacknowledged packets. The ring is short unless the
// path is long, because a busy link goes through all of it, and it should stay in the cache.
#pragma once

#include <cstdint>
#include <memory>
#include <utility>

#include "dataplane/link/packet.h"

namespace annulus::dataplane::links {

template <typename Entry>
class PacketRing {
 public:
  Entry& operator[](std::uint64_t index) const { return entries_[index & mask_]; }
  /// Makes room for kLongSequenceSpan entries, and keeps those in [first, end).
  void lengthen(std::uint64_t first, std::uint64_t end) {
    if (mask_ == kLongSequenceSpan - 1) return;
    auto longer = std::make_unique_for_overwrite<Entry[]>(kLongSequenceSpan);
    for (; first < end; ++first) longer[first % kLongSequenceSpan] = (*this)[first];
    entries_ = std::move(longer);
    mask_ = kLongSequenceSpan - 1;
  }

 private:
  std::unique_ptr<Entry[]> entries_ = std::make_unique_for_overwrite<Entry[]>(kSequenceSpan);
  std::uint64_t mask_ = kSequenceSpan - 1;
};

}  // namespace annulus::dataplane::links
