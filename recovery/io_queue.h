// Runs reads, writes and syncs of one file in the background, for the disk of uring_disk.h. That
// disk decides when to sync and what to repeat, so every kind of queue gives the same durability.
#pragma once

#include <cstdint>
#include <optional>

#include "recovery/disk.h"

namespace annulus::recovery {

struct IoOperation {
  enum class Kind : std::uint8_t { kTransfer, kSync, kAllocate };

  Kind kind = Kind::kTransfer;
  /// Identifies the operation in its completion.
  std::uint64_t tag = 0;

  Transfer transfer = {};
  bool is_in_attached_memory = false;
  /// The write is durable when it completes.
  bool writes_through = false;
  /// A sync follows the write, and has its own completion with this tag. Its result is -ECANCELED
  /// if the write fails or is short.
  std::optional<std::uint64_t> linked_sync_tag = {};

  std::uint64_t allocate_offset = 0;
  std::uint64_t allocate_bytes = 0;
};

struct IoCompletion {
  std::uint64_t tag = 0;
  std::int64_t result = 0;  // what the system call returns, or the negative errno
};

/// One thread at a time uses a queue. Operations may run and complete in any order. Only the
/// destructor blocks: it waits for submitted operations, whose memory the owner is about to free.
class IoQueue {
 public:
  /// A limit for the completions that are owed: each transfer may have a linked sync, and there may
  /// be a shared sync and an allocation. It is rounded up to a power of two.
  static constexpr std::uint32_t kCompletionsMax = 4 * Disk::kTransfersMax;

  virtual ~IoQueue() = default;
  /// The operation begins with the next submit().
  virtual void push(const IoOperation& operation) = 0;
  virtual void submit() = 0;
  /// Returns the oldest completion, which stays in the queue until pop().
  virtual std::optional<IoCompletion> peek() = 0;
  virtual void pop() = 0;
  /// A descriptor that polls readable while there is a completion, or -1.
  virtual int wait_descriptor() const { return -1; }
};

}  // namespace annulus::recovery
