#include "statemachine/storage/block_recycler.h"

#include <sys/mman.h>

#include <algorithm>
#include <cstdlib>

#include "dataplane/background/touch_ahead.h"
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
    : block_bytes_(block_bytes), count_(count) {
  // A light load uses a few blocks, and those only in part. Under a heavy one, small pages would
  // keep faulting, because each block is filled a little further from time to time.
  madvise(memory_.data(), std::min(memory_.size(), dataplane::kTouchedAheadBytes), MADV_NOHUGEPAGE);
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
  if (const std::optional<std::uint32_t> block = free_.pop()) {
    releasable_.mark_used(*block);
    return memory_.data() + *block * block_bytes_;
  }
  std::uint32_t block = fresh_.load(std::memory_order_relaxed);
  do {
    if (block == count_) return nullptr;
  } while (!fresh_.compare_exchange_weak(block, block + 1, std::memory_order_relaxed));
  const std::size_t from = block * block_bytes_;
  dataplane::touch_ahead({memory_.data(), memory_.size()}, from, from + block_bytes_);
  return memory_.data() + from;
}

void BlockRecycler::give_back(const std::byte* block) {
  const auto number = static_cast<std::uint32_t>((block - memory_.data()) / block_bytes_);
  releasable_.mark_free(number);
  free_.push(number);
}

}  // namespace annulus::statemachine
