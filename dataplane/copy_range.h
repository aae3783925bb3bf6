// Copies a run of bytes with memmove. std::ranges::copy does not: for a constant source, GCC 12's
// library uses a loop, which moves one byte at a time unless it is compiled with -O3.
#pragma once

#include <algorithm>
#include <iterator>

namespace annulus {

/// Returns the end of the copy.
template <typename Bytes, typename Iterator>
Iterator copy_range(const Bytes& from, Iterator to) {
  return std::copy(std::data(from), std::data(from) + std::size(from), to);
}

}  // namespace annulus
