// An IoQueue on io_uring, with registered memory, and completions that are polled.
// It is the only user of liburing.
#pragma once

#include <memory>
#include <span>
#include <string>

#include "recovery/io_queue.h"

namespace annulus::recovery {

/// Registers `memory` unless it is empty. `path` is for messages. The error says why the kernel
/// refuses io_uring, and how to allow it.
Result<std::unique_ptr<IoQueue>> open_uring_queue(int file, const std::string& path,
                                                  std::span<std::byte> memory);

}  // namespace annulus::recovery
