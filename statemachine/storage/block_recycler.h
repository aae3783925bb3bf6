// Page-aligned memory for what passes from the workers to the disk: tails, copies of segments and
// packs. The heap hands such blocks out at ever new addresses, whose pages then fault again. Any
// thread may use it, and none waits for another.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "dataplane/background/memory_releaser.h"
#include "dataplane/lock_free/index_stack.h"
#include "dataplane/mapping.h"

namespace annulus::statemachine {

/// It is never destroyed, because a disk or a static object may hold a block until the very end.
/// Blocks that stay unused for some seconds go back to the operating system.
class BlockRecycler {
 public:
  static constexpr std::size_t kPageBytes = 4'096;

  /// Reserves address space for `count` blocks.
  static BlockRecycler& create(std::size_t block_bytes, std::uint32_t count);

  /// Returns the block that was given back last. It comes from the heap if `bytes` are more than a
  /// block has, or if all blocks are in use. Its size is `bytes`, rounded up to whole pages.
  std::shared_ptr<std::byte> take(std::size_t bytes);

 private:
  BlockRecycler(std::size_t block_bytes, std::uint32_t count);
  std::byte* take_block();
  void give_back(const std::byte* block);

  const std::size_t block_bytes_;
  const std::uint32_t count_;
  dataplane::Mapping memory_{block_bytes_ * count_};
  dataplane::ReleasableBlocks releasable_{memory_.data(), block_bytes_, count_};
  dataplane::IndexStack free_{count_};   // blocks that have been used
  std::atomic<std::uint32_t> fresh_{0};  // The first block that never was; it publishes nothing.
};

}  // namespace annulus::statemachine
