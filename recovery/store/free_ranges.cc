#include "recovery/store/free_ranges.h"

#include <algorithm>
#include <iterator>

#include "recovery/store/store_format.h"

namespace annulus::recovery {

std::size_t FreeRanges::list_for(std::uint64_t bytes) {
  return std::min<std::uint64_t>(bytes / kBlockBytes, kLongBlocks);
}

void FreeRanges::insert(std::uint64_t begin, std::uint64_t end) {
  ends_[begin] = end;
  begins_[list_for(end - begin)].insert(begin);
}

void FreeRanges::erase(Ranges::iterator range) {
  begins_[list_for(range->second - range->first)].erase(range->first);
  ends_.erase(range);
}

void FreeRanges::add(std::uint64_t begin, std::uint64_t end) {
  if (const auto next = ends_.find(end); next != ends_.end()) {
    end = next->second;
    erase(next);
  }
  const auto after = ends_.upper_bound(begin);
  if (after != ends_.begin() && std::prev(after)->second == begin) {
    begin = std::prev(after)->first;
    erase(std::prev(after));
  }
  insert(begin, end);
}

std::optional<std::uint64_t> FreeRanges::take(std::uint64_t bytes) {
  std::optional<std::uint64_t> lowest;
  for (std::size_t list = list_for(bytes); list < begins_.size(); ++list) {
    for (const std::uint64_t begin : begins_[list]) {
      if (lowest && begin > *lowest) break;
      if (list * kBlockBytes < bytes && ends_.at(begin) - begin < bytes) continue;
      lowest = begin;
      break;
    }
  }
  if (!lowest) return {};
  const auto range = ends_.find(*lowest);
  const std::uint64_t end = range->second;
  erase(range);
  if (*lowest + bytes < end) insert(*lowest + bytes, end);
  return lowest;
}

}  // namespace annulus::recovery
