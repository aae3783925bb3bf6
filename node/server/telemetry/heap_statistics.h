// What jemalloc reports about the heap of this process. The metrics port reads it for each request.
#pragma once

#include <cstdint>
#include <optional>

namespace annulus::tools {

/// Memory that nodes map themselves, such as the services' segments, is not part of the heap.
struct HeapStatistics {
  std::uint64_t allocated_bytes = 0;  // requested and not yet freed
  std::uint64_t active_bytes = 0;     // of the pages that hold those allocations
  std::uint64_t resident_bytes = 0;   // at most so much is in physical memory
  std::uint64_t metadata_bytes = 0;   // for the allocator's own use
};

/// Empty if the program is not linked with jemalloc. Any thread may call it.
std::optional<HeapStatistics> heap_statistics();

}  // namespace annulus::tools
