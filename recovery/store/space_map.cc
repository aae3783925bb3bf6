#include "recovery/store/space_map.h"

#include <algorithm>
#include <iterator>

namespace annulus::recovery {

SpaceMap::SpaceMap(std::uint64_t file_bytes, std::vector<Extent> used) {
  std::ranges::sort(used, {}, [](const Extent& extent) { return extent.offset.get(); });
  std::uint64_t end = kSegmentsAt * kBlockBytes;
  for (const Extent& extent : used) {
    const std::uint64_t begin = extent.offset / kBlockBytes * kBlockBytes;
    if (begin > end) free_.add(end, begin);
    if (begin >= end || allocations_.empty()) allocations_[begin] = {.end = begin};
    Allocation& last = allocations_.rbegin()->second;
    end = std::max(last.end, blocks_of(extent.end()) * kBlockBytes);
    used_bytes_ += end - last.end;
    last = {end, last.users + 1};
  }
  if (end < file_bytes) free_.add(end, file_bytes);
}

std::optional<std::uint64_t> SpaceMap::allocate(std::uint64_t bytes, std::uint32_t users) {
  const std::optional<std::uint64_t> offset = free_.take(bytes);
  if (!offset) return {};
  allocations_[*offset] = {*offset + bytes, users};
  used_bytes_ += bytes;
  return offset;
}

void SpaceMap::release(std::uint64_t offset) {
  const auto found = std::prev(allocations_.upper_bound(offset));
  if (--found->second.users != 0) return;
  used_bytes_ -= found->second.end - found->first;
  free_.add(found->first, found->second.end);
  allocations_.erase(found);
}

void SpaceMap::retire(const Extent& extent, std::uint64_t revision) {
  retired_.push_back({revision, extent.offset, extent.bytes});
  retired_bytes_ += extent.bytes;
}

void SpaceMap::release_before(std::uint64_t revision) {
  for (; !retired_.empty() && retired_.front().revision < revision; retired_.pop_front()) {
    release(retired_.front().offset);
    retired_bytes_ -= retired_.front().bytes;
  }
}

}  // namespace annulus::recovery
