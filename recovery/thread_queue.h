// An IoQueue whose threads make blocking system calls, for systems that refuse io_uring.
#pragma once

#include <memory>
#include <string>

#include "recovery/io_queue.h"

namespace annulus::recovery {

/// `file` must outlive the queue, and `path` is for messages. The threads inherit the caller's
/// CPUs, so the caller should not be a pinned core.
Result<std::unique_ptr<IoQueue>> open_thread_queue(int file, const std::string& path);

/// Makes one attempt at the transfer on the calling thread. Returns the bytes moved, or the
/// negative errno.
std::int64_t transfer_blocking(int file, const Transfer& transfer);

}  // namespace annulus::recovery
