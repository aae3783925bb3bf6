#include "node/server/telemetry/heap_statistics.h"

#include <cstddef>

/// The reference is weak, so that one library serves programs with and without jemalloc.
extern "C" [[gnu::weak]] int mallctl(const char* name, void* old_value, std::size_t* old_bytes,
                                     void* new_value, std::size_t new_bytes);

namespace annulus::tools {
namespace {

bool read_statistic(const char* name, std::uint64_t& value) {
  static_assert(sizeof value == sizeof(std::size_t));
  std::size_t bytes = sizeof value;
  return mallctl(name, &value, &bytes, nullptr, 0) == 0;
}

}  // namespace

std::optional<HeapStatistics> heap_statistics() {
  if (mallctl == nullptr) return {};
  // jemalloc refreshes its statistics only when the epoch is written.
  std::uint64_t epoch = 1;
  HeapStatistics heap;
  const bool known = mallctl("epoch", nullptr, nullptr, &epoch, sizeof epoch) == 0 &&
                     read_statistic("stats.allocated", heap.allocated_bytes) &&
                     read_statistic("stats.active", heap.active_bytes) &&
                     read_statistic("stats.resident", heap.resident_bytes) &&
                     read_statistic("stats.metadata", heap.metadata_bytes);
  return known ? std::optional(heap) : std::nullopt;
}

}  // namespace annulus::tools
