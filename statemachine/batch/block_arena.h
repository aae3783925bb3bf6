// Carves slices of varying length from pooled blocks, one after the other: what is written together
// lies together, whatever the longest slice could be. One core owns it. Each recent slice has a
// reference count of its own, because the cores that take the slices would otherwise all compete
// for the cache line with the block's.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "dataplane/buffer.h"

namespace annulus::statemachine {

class BlockArena {
 public:
  BlockArena(std::uint32_t blocks, std::uint32_t block_bytes) : pool_(blocks, block_bytes) {
    for (dataplane::Slice& own : shares_) {
      auto* const share = new Share;
      share->references.store(1, std::memory_order_relaxed);
      share->release = [](dataplane::Buffer* last) { delete static_cast<Share*>(last); };
      own = dataplane::Slice::adopt(share, 0, 0);
    }
  }

  /// Where the next slice begins, with room() bytes. Null before the first next_block().
  std::byte* at() { return block_ ? block_.mutable_data() + used_ : nullptr; }
  std::uint32_t room() const { return block_ ? block_.size() - used_ : 0; }

  /// Starts the block over if nobody refers to its slices any more, so that a light load stays in
  /// the cache and touches no new page. Nothing may have been written at at().
  void rewind_if_unused() {
    retire_shares();
    // Pairs with the release in Slice::reset().
    if (block_ && block_.buffer()->references.load(std::memory_order_acquire) == 1) used_ = 0;
  }

  /// Goes on in a fresh block. False when all are still referenced; nothing changed then.
  bool next_block() {
    // A slice that is held for long must not keep the blocks of later ones from the pool.
    for (std::uint32_t i = shares_first_; i != shares_next_; ++i) share_at(i).end_if_unused();
    dataplane::Slice fresh = pool_.allocate();
    if (!fresh) return false;
    block_ = std::move(fresh);
    used_ = 0;
    return true;
  }

  /// Goes on in a block beyond the pool, which is freed with its last slice.
  void next_heap_block() {
    block_ = dataplane::copy_to_heap(std::vector<std::byte>(pool_.capacity()));
    used_ = 0;
  }

  /// A reference to the `bytes` written at at(); the next slice begins after them, in a cache line
  /// of its own.
  dataplane::Slice commit(std::uint32_t bytes) {
    dataplane::Slice slice = take_slice(bytes);
    const std::uint32_t taken = (bytes + 63) & ~63u;
    used_ = taken < room() ? used_ + taken : block_.size();
    return slice;
  }

  /// Touches the blocks that are used first, before the first is.
  void touch(std::uint64_t bytes) {
    pool_.touch(static_cast<std::uint32_t>(bytes / pool_.capacity()), bytes);
  }

 private:
  static constexpr std::uint32_t kShares = 32;

  /// Stands for the block towards the holders of one slice. The arena has one reference to it.
  struct alignas(64) Share : dataplane::Buffer {
    dataplane::Slice block;

    bool end_if_unused() {
      // Pairs with the release in Slice::reset().
      if (references.load(std::memory_order_acquire) != 1) return false;
      block.reset();
      return true;
    }
  };

  Share& share_at(std::uint32_t number) {
    return static_cast<Share&>(*shares_[number % kShares].buffer());
  }

  void retire_shares() {
    while (shares_first_ != shares_next_ && share_at(shares_first_).end_if_unused()) {
      ++shares_first_;
    }
  }

  dataplane::Slice take_slice(std::uint32_t bytes) {
    if (shares_next_ - shares_first_ == kShares) retire_shares();
    if (shares_next_ - shares_first_ == kShares) return block_.part(used_, bytes);
    Share& share = share_at(shares_next_++);
    share.block = block_;
    share.data = block_.mutable_data();
    share.capacity = block_.size();
    share.references.store(2, std::memory_order_relaxed);  // No other core refers to it now.
    return dataplane::Slice::adopt(&share, used_, bytes);
  }

  dataplane::BufferPool pool_;
  dataplane::Slice block_;
  std::uint32_t used_ = 0;
  std::array<dataplane::Slice, kShares> shares_;  // They are used in turn.
  std::uint32_t shares_first_ = 0;                // the oldest that may be in use
  std::uint32_t shares_next_ = 0;
};

}  // namespace annulus::statemachine
