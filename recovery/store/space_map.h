// Which blocks of a state file are in use. Several extents share one allocation, which is free
// again when the last of them has been released. The lowest free blocks are used first, so that the
// file stays short.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "recovery/store/free_ranges.h"
#include "recovery/store/store_format.h"

namespace annulus::recovery {

class SpaceMap {
 public:
  /// `used` are the extents of the root that the file has.
  SpaceMap(std::uint64_t file_bytes, std::vector<Extent> used);

  /// Returns the offset of whole blocks, which `users` have to release.
  std::optional<std::uint64_t> allocate(std::uint64_t bytes, std::uint32_t users);
  void release(std::uint64_t offset);

  /// The extent is in the root of `revision`, and in no later one.
  void retire(const Extent& extent, std::uint64_t revision);
  /// Releases what no root from `revision` on has.
  void release_before(std::uint64_t revision);

  /// No block from here on is in use.
  std::uint64_t end() const {
    return allocations_.empty() ? kSegmentsAt * kBlockBytes : allocations_.rbegin()->second.end;
  }
  std::uint64_t used_bytes() const { return used_bytes_; }
  std::uint64_t retired_bytes() const { return retired_bytes_; }

 private:
  struct Allocation {
    std::uint64_t end = 0;
    std::uint32_t users = 0;
  };
  struct Retired {
    std::uint64_t revision = 0;
    std::uint64_t offset = 0;
    std::uint64_t bytes = 0;
  };

  std::map<std::uint64_t, Allocation> allocations_;  // by offset
  FreeRanges free_;
  std::deque<Retired> retired_;
  std::uint64_t used_bytes_ = 0;
  std::uint64_t retired_bytes_ = 0;
};

}  // namespace annulus::recovery
