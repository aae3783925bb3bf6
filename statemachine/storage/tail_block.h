// Memory for the records of a tail. A large block is laid out as the store writes it, so that the
// disk can take the records from where a worker has put them. Only the thread that holds its
// TailPiece uses it.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdlib>
#include <memory>
#include <span>
#include <utility>

#include "dataplane/result.h"
#include "statemachine/storage/block_recycler.h"

namespace annulus::statemachine {

class TailBlock {
 public:
  /// The store puts its checksum in front of the records.
  static constexpr std::size_t kPrefixBytes = 8;
  /// A block that is not small consists of whole, aligned pages of this size.
  static constexpr std::size_t kPageBytes = BlockRecycler::kPageBytes;
  static constexpr std::size_t kSmallBytesMax = 32U << 10U;

  bool empty() const { return used_ == 0; }
  std::size_t room() const { return capacity_ - used_; }
  /// Whether its records move to its successor. They stay in a block that is not small.
  bool is_small() const { return capacity_ < kSmallBytesMax; }
  std::span<const std::byte> records() const {
    return {memory_ == nullptr ? nullptr : memory_.get() + kPrefixBytes, used_};
  }
  /// Begins with the prefix. Nothing is appended to the block while someone else holds this.
  const std::shared_ptr<std::byte>& memory() const { return memory_; }

  /// There must be room.
  std::byte* append(std::size_t count) {
    return memory_.get() + kPrefixBytes + std::exchange(used_, used_ + count);
  }
  /// Returns the block that follows this one, which lacks room for `count` more bytes. A tail that
  /// `is_long` skips the small blocks.
  TailBlock successor(std::size_t count, bool is_long) const {
    const std::size_t needed = kPrefixBytes + count + (is_small() ? used_ : 0);
    const bool stays_small = !is_long && is_small() && 2 * needed < kSmallBytesMax;
    const std::size_t alignment = stays_small ? alignof(std::max_align_t) : kPageBytes;
    const std::size_t wanted = stays_small ? 2 * needed : std::max(needed, kLargeBytes);
    const std::size_t bytes = (wanted + alignment - 1) / alignment * alignment;
    TailBlock next;
    if (stays_small) {
      next.memory_.reset(static_cast<std::byte*>(std::malloc(bytes)), std::free);
    } else {
      static BlockRecycler& large_blocks = BlockRecycler::create(kLargeBytes, kRecycledBlocksMax);
      next.memory_ = large_blocks.take(bytes);
    }
    CHECK(next.memory_ != nullptr);
    next.capacity_ = bytes - kPrefixBytes;
    return next;
  }
  /// A small block keeps its memory for the next cut. The disk may still be reading a large one.
  void clear() {
    used_ = 0;
    if (is_small()) return;
    memory_.reset();
    capacity_ = 0;
  }

 private:
  /// This is twice the share of a key class in the usual cut of a large state.
  static constexpr std::size_t kLargeBytes = 128U << 10U;
  /// Two for each of 256 key classes, in the open cut and two earlier ones, of three replicas.
  static constexpr std::uint32_t kRecycledBlocksMax = 2 * 256 * 3 * 3;

  std::shared_ptr<std::byte> memory_;
  std::size_t used_ = 0;
  std::size_t capacity_ = 0;  // without the prefix
};

}  // namespace annulus::statemachine
