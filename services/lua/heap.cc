#include "services/lua/heap.h"

#include <sys/mman.h>

#include <algorithm>
#include <bit>
#include <cstring>
#include <utility>

#include "dataplane/pages.h"
#include "dataplane/result.h"
#include "services/lua/budgets.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::size_t kHeapAlignment = std::size_t{1} << 32U;
/// The largest budget, and the image of the largest script.
constexpr std::size_t kHeapBytes = kLargestBudgets.memory_bytes + Budgets{}.memory_bytes;
constexpr std::size_t kCommitStepBytes = 1U << 20U;
constexpr std::size_t kRetainedBytes = 8U << 20U;
static_assert((kHeapBytes | kCommitStepBytes | kRetainedBytes) % dataplane::kPageBytesMax == 0);
constexpr int kReservation = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;

constexpr std::size_t round_up(std::size_t bytes, std::size_t unit) {
  return (bytes + unit - 1) / unit * unit;
}

constexpr std::size_t kSmallBytesMax = 512;
constexpr std::size_t kSmallClasses = kSmallBytesMax / alignof(double);

/// The smallest size class that holds `bytes`.
std::size_t size_class_for(std::size_t bytes) {
  if (bytes <= kSmallBytesMax) return (bytes - 1) / alignof(double);
  const auto doublings = static_cast<std::size_t>(std::bit_width((bytes - 1) / kSmallBytesMax)) - 1;
  const std::size_t quarters = (bytes - 1) / (kSmallBytesMax / 4 << doublings);
  return kSmallClasses + 4 * doublings + quarters - 4;
}

std::size_t bytes_of_class(std::size_t size_class) {
  if (size_class < kSmallClasses) return (size_class + 1) * alignof(double);
  const std::size_t large = size_class - kSmallClasses;
  return (5 + large % 4) * (kSmallBytesMax / 4) << large / 4;
}

/// A noted write may begin in the last line of an image and end in the next one.
std::size_t line_words_for(std::size_t image_bytes) {
  return (image_bytes + Heap::kLineBytes) / Heap::kLineBytes / 64 + 1;
}

}  // namespace

Heap::Heap() {
  void* const mapping = mmap(nullptr, kHeapAlignment + kHeapBytes, PROT_NONE, kReservation, -1, 0);
  CHECK(mapping != MAP_FAILED && "scripts need 6 GiB of address space; raise ulimit -v");
  const auto address = reinterpret_cast<std::uintptr_t>(mapping);
  const std::size_t skipped = round_up(address, kHeapAlignment) - address;
  base_ = static_cast<char*>(mapping) + skipped;
  if (skipped != 0) munmap(mapping, skipped);
  munmap(base_ + kHeapBytes, kHeapAlignment - skipped);
}

Heap::~Heap() { munmap(base_, kHeapBytes); }

void Heap::set_allowance(std::size_t bytes) {
  used_max_ = std::min(used_ + bytes, kHeapBytes);
  image_bytes_ = used_;
  allocated_ = reused_from_ = 0;
}

/// Ends the used part with a block at `offset`. Returns null if that exceeds the allowance.
inline void* Heap::take(std::size_t offset, std::size_t bytes) {
  if (offset + bytes > used_max_) return nullptr;
  used_ = offset + bytes;
  if (used_ > committed_) commit(used_);
  return base_ + offset;
}

void* Heap::grow(void* block, std::size_t old_bytes, std::size_t new_bytes) {
  if (new_bytes > used_max_) return nullptr;
  allocated_ += new_bytes;
  if (reused_from_ != 0) return grow_with_reuse(block, old_bytes, new_bytes);
  const bool is_last =
      block != nullptr && offset_of(block) + round_up(old_bytes, alignof(double)) == used_;
  void* const grown =
      take(is_last ? offset_of(block) : used_, round_up(new_bytes, alignof(double)));
  if (grown != nullptr && block != nullptr && !is_last) std::memcpy(grown, block, old_bytes);
  return grown;
}

void* Heap::try_append(std::size_t bytes) {
  const std::size_t end = used_ + round_up(bytes, alignof(double));
  if (bytes > kHeapBytes || end > used_max_ || end > committed_ || reused_from_ != 0)
    return nullptr;
  allocated_ += bytes;
  return base_ + std::exchange(used_, end);
}

void Heap::begin_reuse() {
  if (reused_from_ != 0) return;
  reused_from_ = used_;
  free_blocks_ = {};
}

void* Heap::grow_with_reuse(void* block, std::size_t old_bytes, std::size_t new_bytes) {
  const std::size_t size_class = size_class_for(new_bytes);
  std::uint32_t& first_free = free_blocks_[size_class];
  void* const grown =
      first_free != 0 ? base_ + first_free : take(used_, bytes_of_class(size_class));
  if (first_free != 0) std::memcpy(&first_free, grown, sizeof(first_free));
  if (grown == nullptr || block == nullptr) return grown;
  std::memcpy(grown, block, old_bytes);
  keep_for_reuse(block, old_bytes);
  return grown;
}

/// A table in the place of a block of the image could be taken for one of the sandbox's own.
void Heap::keep_for_reuse(void* block, std::size_t bytes) {
  if (block == nullptr || bytes == 0 || offset_of(block) < image_bytes_) return;
  std::size_t size_class = size_class_for(bytes);
  const bool fills_class = offset_of(block) >= reused_from_ || size_class < kSmallClasses;
  if (!fills_class && bytes != bytes_of_class(size_class)) --size_class;
  std::memcpy(block, &free_blocks_[size_class], sizeof(std::uint32_t));
  free_blocks_[size_class] = offset_of(block);
}

void Heap::restore(std::string_view image) {
  used_ = restored_bytes_ = image.size();
  if (used_ > committed_) commit(used_);
  image.copy(base_, used_);
  written_.assign(line_words_for(used_), 0);
}

void Heap::restore_written(std::string_view image, const Lines& untracked) {
  CHECK(image.size() == restored_bytes_);
  used_ = image.size();
  char* const base = base_;
  const std::size_t whole_bytes = image.size() / kLineBytes * kLineBytes;
  for (std::size_t word = 0; word < written_.size(); ++word) {
    std::uint64_t bits = std::exchange(written_[word], 0) | untracked[word];
    for (; bits != 0; bits &= bits - 1) {
      const std::size_t offset =
          (64 * word + static_cast<std::size_t>(std::countr_zero(bits))) * kLineBytes;
      if (offset < whole_bytes) std::memcpy(base + offset, image.data() + offset, kLineBytes);
    }
  }
  image.copy(base + whole_bytes, kLineBytes, whole_bytes);
  DCHECK(this->image() == image);
}

Heap::Lines Heap::lines_of(std::span<const std::string_view> blocks) const {
  Lines lines(line_words_for(used_));
  for (const std::string_view block : blocks) {
    const std::size_t begin = offset_of(block.data());
    for (std::size_t at = begin - begin % kLineBytes; at < begin + block.size(); at += kLineBytes) {
      add_line_at(lines, at);
    }
  }
  return lines;
}

bool Heap::trim() {
  if (committed_ <= kRetainedBytes) return false;
  CHECK(mmap(base_ + kRetainedBytes, committed_ - kRetainedBytes, PROT_NONE,
             kReservation | MAP_FIXED, -1, 0) != MAP_FAILED);
  committed_ = kRetainedBytes;
  used_ = 0;
  return true;
}

/// A replica that lacks the memory must stop, because the others go on with the script.
void Heap::commit(std::size_t bytes) {
  committed_ = round_up(bytes, kCommitStepBytes);
  CHECK(mprotect(base_, committed_, PROT_READ | PROT_WRITE) == 0 &&
        "there is no memory for a script; add memory, or lower it with SCRIPT BUDGET");
}

}  // namespace annulus::statemachine::kv::redis::lua
