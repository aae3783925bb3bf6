#include "dataplane/pages.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <cstdint>

namespace annulus::dataplane {
namespace {

/// With larger pages a huge one has 32 or 512 MiB. The first touch of each mapping would take that
/// much memory, and stop its core while the kernel clears it.
bool has_useful_huge_pages(std::size_t page) { return page == 4'096; }

}  // namespace

std::size_t page_bytes() { return static_cast<std::size_t>(getpagesize()); }

void give_back_whole_pages(std::span<const std::byte> memory) {
  // The kernel refuses a start within a page, but rounds an end up and clears that page as well.
  const std::size_t page = page_bytes();
  const std::size_t skipped = -reinterpret_cast<std::uintptr_t>(memory.data()) % page;
  if (memory.size() < skipped + page) return;
  (void)madvise(const_cast<std::byte*>(memory.data()) + skipped,
                (memory.size() - skipped) / page * page, MADV_DONTNEED);
}

void prefer_huge_pages(std::span<std::byte> memory) {
  // A kernel without huge pages refuses either advice, which only costs speed.
  (void)madvise(memory.data(), memory.size(),
                has_useful_huge_pages(page_bytes()) ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
}

void decline_large_huge_pages(std::size_t page) {
  if (!has_useful_huge_pages(page)) (void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
}

}  // namespace annulus::dataplane
