// Advice to the kernel that depends on the size of a page, which is 4 KiB on x86-64, and 4, 16 or
// 64 KiB on aarch64. Whoever maps memory calls it. No stored format may depend on that size.
#pragma once

#include <cstddef>
#include <span>

namespace annulus::dataplane {

/// Memory that is divided into multiples of this has whole pages on every machine.
constexpr std::size_t kPageBytesMax = std::size_t{64} << 10U;

std::size_t page_bytes();

/// Gives back the pages that lie completely within `memory`, which is anonymous and private. Their
/// content is undefined afterwards. Its neighbours keep theirs.
void give_back_whole_pages(std::span<const std::byte> memory);

/// Asks for transparent huge pages if they have 2 MiB, and declines them if they are larger.
/// `memory` begins at a page.
void prefer_huge_pages(std::span<std::byte> memory);

/// Turns transparent huge pages off for the whole process if they are larger than 2 MiB. Unlike
/// prefer_huge_pages(), this also covers the memory of the allocator.
void decline_large_huge_pages(std::size_t page = page_bytes());

}  // namespace annulus::dataplane
