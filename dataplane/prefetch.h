// Starts loading cache lines that are about to be used.
#pragma once

#include <algorithm>
#include <cstddef>
#include <span>

namespace annulus::dataplane {

/// GCC takes a function that only prefetches for one without any effect, and drops calls to it. The
/// empty statement counts as an effect, and costs nothing.
inline void prefetch_to_read(const void* address) {
  __builtin_prefetch(address, 0);
  asm volatile("");
}
inline void prefetch_to_write(const void* address) {
#if defined(__x86_64__)
  // The compiler uses this instruction for no level of x86-64, although every processor accepts it.
  // A plain prefetch would leave the line shared, and the store would wait for the other cores.
  asm volatile("prefetchw (%0)" : : "r"(address));
#else
  __builtin_prefetch(address, 1);
  asm volatile("");
#endif
}

/// Loads them only into the second level of the cache, which waits for more lines at a time than
/// the first. Stores leave a core in order, so a copy into cold memory would hold up all that
/// follow it.
inline void prefetch_range(std::span<const std::byte> bytes) {
  for (std::size_t at = 0; at < bytes.size(); at += 64) __builtin_prefetch(&bytes[at], 0, 2);
  asm volatile("");
}
template <typename Object>
void prefetch_object(const Object& object) {
  prefetch_range(std::as_bytes(std::span(&object, 1)));
}
/// For the next packet of a burst, which a card or another core has written. The processor finds
/// the rest of a longer one by itself.
inline void prefetch_packet(std::span<const std::byte> bytes) {
  prefetch_range(bytes.first(std::min<std::size_t>(bytes.size(), 1'536)));
}

}  // namespace annulus::dataplane
