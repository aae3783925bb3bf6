// What a process has used since it started: CPU time, and bytes written to disk.
#pragma once

#include <sys/types.h>

#include <cstdint>

#include "dataplane/clock.h"
#include "dataplane/result.h"

namespace annulus::bench {

/// The process 0 is this one.
Nanos cpu_time_of(pid_t process);
/// The bytes that the process has sent to storage. A file system in memory counts none.
annulus::Result<std::uint64_t> bytes_written_by(pid_t process);

}  // namespace annulus::bench
