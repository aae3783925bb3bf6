// Returns memory that has been unused for a few seconds to the operating system, on a thread that
// is no core. The delay spares the page faults for memory that is soon used again.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <thread>

namespace annulus::dataplane {

/// Tracks which blocks of an anonymous mapping are free. The owner decides which block it uses
/// next, so releasing memory has no effect on its behaviour. The mapping must outlive this.
class ReleasableBlocks {
 public:
  /// A free block is released by this many calls of release_all().
  static constexpr std::uint8_t kRoundsUntilRelease = 5;

  /// All blocks count as used at first.
  ReleasableBlocks(std::byte* first, std::size_t block_bytes, std::uint32_t count);
  ReleasableBlocks(const ReleasableBlocks&) = delete;
  ReleasableBlocks& operator=(const ReleasableBlocks&) = delete;
  ~ReleasableBlocks();

  // Several threads may call these for different blocks.
  /// The block's content is undefined from now on.
  void mark_free(std::uint32_t block);
  /// Waits for one system call if the block is being released just now.
  void mark_used(std::uint32_t block);

  /// Does one round for all instances in the process.
  static void release_all();

 private:
  void release();
  bool claim_if_due(std::uint32_t block);

  std::byte* const first_;
  const std::size_t block_bytes_;
  const std::uint32_t count_;
  // A change of a block's state hands the block over between its user and release().
  std::atomic<std::uint8_t>* const states_;
  // These two only limit the work of release(), and publish nothing.
  std::atomic<std::uint32_t> free_count_{0};
  std::atomic<std::uint32_t> freed_below_{0};
  std::mutex releasing_;
};

/// Calls ReleasableBlocks::release_all() once a second. If it gets no thread, the memory stays.
class MemoryReleaser {
 public:
  MemoryReleaser();
  MemoryReleaser(const MemoryReleaser&) = delete;
  MemoryReleaser& operator=(const MemoryReleaser&) = delete;
  ~MemoryReleaser();

 private:
  std::mutex mutex_;
  std::condition_variable wake_up_;
  bool stops_ = false;
  std::thread thread_;
};

}  // namespace annulus::dataplane
