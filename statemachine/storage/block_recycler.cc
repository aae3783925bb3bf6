#include "statemachine/storage/block_recycler.h"

#include <sys/mman.h>

#include <cstdlib>

#include "dataplane/mapping.h"
#include "dataplane/result.h"

namespace annulus::statemachine {
namespace {

std::size_t in_whole_pages(std::size_t bytes) {
  constexpr std::size_t kPage = BlockRecycler::kPageBytes;
  return (bytes + kPage - 1) / kPage * kPage;
}

}  // namespace

BlockRecycler& BlockRecycler::create(std::size_t block_bytes, std::uint32_t count) {
  return *new BlockRecycler(in_whole_pages(block_bytes), count);
}

BlockRecycler::BlockRecycler(std::size_t block_bytes, std::uint32_t count)
    : block_bytes_(block_bytes),
      count_(count),
      memory_(dataplane::map_memory(block_bytes * count)) {
  // Most blocks are used only in part, and clearing a huge page would be a long turn.
  madvise(memory_, block_bytes * count, MADV_NOHUGEPAGE);
  free_.reserve(count);
}

std::shared_ptr<std::byte> BlockRecycler::take(std::size_t bytes) {
  if (std::byte* const block = bytes <= block_bytes_ ? take_block() : nullptr) {
    return {block, [this](const std::byte* unused) { give_back(unused); }};
  }
  void* const memory = std::aligned_alloc(kPageBytes, in_whole_pages(bytes));
  CHECK(memory != nullptr);
  return {static_cast<std::byte*>(memory), std::free};
}

std::byte* BlockRecycler::take_block() {
  const std::scoped_lock lock(mutex_);
  if (free_.empty()) return fresh_ == count_ ? nullptr : memory_ + fresh_++ * block_bytes_;
  const std::uint32_t block = free_.back();
  free_.pop_back();
  releasable_.mark_used(block);
  return memory_ + block * block_bytes_;
}

void BlockRecycler::give_back(const std::byte* block) {
  const auto number = static_cast<std::uint32_t>((block - memory_) / block_bytes_);
  releasable_.mark_free(number);
  const std::scoped_lock lock(mutex_);
  free_.push_back(number);
}

}  // namespace annulus::statemachine
