// What a process has used since it started: CPU time, bytes written to disk, and bytes copied.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>

#include "dataplane/clock.h"
#include "dataplane/result.h"

namespace annulus::bench {

/// The process 0 is this one.
Nanos cpu_time_of(pid_t process);
/// The bytes that the process has sent to storage. A file system in memory counts none.
annulus::Result<std::uint64_t> bytes_written_by(pid_t process);

/// The processes that start while this object exists count their large copies, which slows them.
/// It changes the environment, so the caller must have no other threads.
class CopyCounting {
 public:
  /// Fails if the library that counts is missing. Only a build directory has it.
  static Status expect_library();

  /// The counters are files in `directory`.
  explicit CopyCounting(std::string directory);
  CopyCounting(const CopyCounting&) = delete;
  CopyCounting& operator=(const CopyCounting&) = delete;
  ~CopyCounting();

  annulus::Result<std::uint64_t> bytes_copied_by(pid_t process) const;

 private:
  const std::string directory_;
  std::string preloaded_before_;
};

}  // namespace annulus::bench
