// Keeps a file where a restart would open it. A process can go on writing to a file that was
// deleted, renamed, replaced or unmounted, and nothing would fail until the next start. A thread
// therefore compares the open file with its path, and copies the file back if they differ.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>

#include "recovery/disk.h"

namespace annulus::recovery {

/// Shared by the watched files of one node. The atomics publish nothing.
struct StorageHealth {
  /// Files that are not at their paths now.
  std::atomic<std::uint64_t> files_missing{0};
  std::atomic<std::uint64_t> files_rewritten{0};
};

struct WatchOptions {
  /// Opens the file at its path: once at first, and again after each copy, on the watching thread.
  std::function<Result<std::unique_ptr<Disk>>()> open;
  /// Whether a file that still exists under another name is copied back, too. That leaves an
  /// outdated copy behind, from which an acceptor must never be started.
  bool copy_if_renamed = true;
  std::shared_ptr<StorageHealth> health = std::make_shared<StorageHealth>();
};

/// Opens the disk and watches its path. A change is noticed within 100 ms. Transfers then wait
/// while the file is copied; if that is not possible, writes fail with ESTALE until it is. The
/// polling core never waits for the watching thread, and makes no additional system calls.
Result<std::unique_ptr<Disk>> open_watched(WatchOptions options);

}  // namespace annulus::recovery
