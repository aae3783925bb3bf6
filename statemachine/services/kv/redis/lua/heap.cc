#include "statemachine/services/kv/redis/lua/heap.h"

#include <sys/mman.h>

#include <algorithm>
#include <cstring>

#include "dataplane/result.h"
#include "statemachine/services/kv/redis/lua/budgets.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::size_t kHeapAlignment = std::size_t{1} << 32U;
/// The largest budget, and the image of the largest script.
constexpr std::size_t kHeapBytes = kLargestBudgets.memory_bytes + Budgets{}.memory_bytes;
constexpr std::size_t kCommitStepBytes = 1U << 20U;
constexpr std::size_t kRetainedBytes = 8U << 20U;
constexpr int kReservation = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;

constexpr std::size_t round_up(std::size_t bytes, std::size_t unit) {
  return (bytes + unit - 1) / unit * unit;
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

void Heap::set_allowance(std::size_t bytes) { used_max_ = std::min(used_ + bytes, kHeapBytes); }

void* Heap::grow(void* block, std::size_t old_bytes, std::size_t new_bytes) {
  const bool is_last =
      block != nullptr && offset_of(block) + round_up(old_bytes, alignof(double)) == used_;
  const std::size_t offset = is_last ? offset_of(block) : used_;
  if (new_bytes > used_max_ || offset + round_up(new_bytes, alignof(double)) > used_max_) {
    return nullptr;
  }
  used_ = offset + round_up(new_bytes, alignof(double));
  if (used_ > committed_) commit(used_);
  if (block != nullptr && !is_last) std::memcpy(base_ + offset, block, old_bytes);
  return base_ + offset;
}

void Heap::restore(std::string_view image) {
  used_ = image.size();
  if (used_ > committed_) commit(used_);
  image.copy(base_, used_);
}

void Heap::trim() {
  if (committed_ <= kRetainedBytes) return;
  CHECK(mmap(base_ + kRetainedBytes, committed_ - kRetainedBytes, PROT_NONE,
             kReservation | MAP_FIXED, -1, 0) != MAP_FAILED);
  committed_ = kRetainedBytes;
  used_ = 0;
}

/// A replica that lacks the memory must stop, because the others go on with the script.
void Heap::commit(std::size_t bytes) {
  committed_ = round_up(bytes, kCommitStepBytes);
  CHECK(mprotect(base_, committed_, PROT_READ | PROT_WRITE) == 0 &&
        "there is no memory for a script; add memory, or lower it with SCRIPT BUDGET");
}

}  // namespace annulus::statemachine::kv::redis::lua
