// Keeps the PageToucher ahead of a mapping that is used from its front, such as a pool of blocks.
#pragma once

#include <algorithm>
#include <cstddef>
#include <span>

#include "dataplane/background/page_toucher.h"

namespace annulus::dataplane {

/// How far ahead of its use the memory is touched. A mapping of which less is used gets no such
/// help, so that it stays small.
constexpr std::size_t kTouchedAheadBytes = 8 * PageToucher::kBytes;

/// Asks for one huge page for each that begins in [from, to) of `memory`, which begins one too.
inline void touch_ahead(std::span<std::byte> memory, std::size_t from, std::size_t to) {
  constexpr std::size_t kPage = PageToucher::kBytes;
  from = std::max(from + kPage - 1, kTouchedAheadBytes) / kPage * kPage;
  for (; from < to && from + kTouchedAheadBytes + kPage <= memory.size(); from += kPage) {
    PageToucher::request(&memory[from + kTouchedAheadBytes]);
  }
}

}  // namespace annulus::dataplane
