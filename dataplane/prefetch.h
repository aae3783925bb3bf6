// Starts loading a cache line that is about to be used.
#pragma once

namespace annulus::dataplane {

/// GCC takes a function that only prefetches for one without any effect, and drops calls to it. The
/// empty statement counts as an effect, and costs nothing.
inline void prefetch_to_read(const void* address) {
  __builtin_prefetch(address, 0);
  asm volatile("");
}
inline void prefetch_to_write(const void* address) {
  __builtin_prefetch(address, 1);
  asm volatile("");
}

}  // namespace annulus::dataplane
