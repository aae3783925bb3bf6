// The continuous backup of a chaos run. Injector disturbs it, and Restorer reads its archive.
#pragma once

#include <cstdint>
#include <string>

#include "tests/chaos/driver.h"

namespace annulus::chaos {

class BackupProcess {
 public:
  BackupProcess(const RunOptions& options, const Servers& servers, Driver& driver)
      : options_(options),
        servers_(servers),
        driver_(driver),
        family_(options.directory, SIGKILL) {}

  void start();
  /// Waits until it has ended.
  void kill();
  void set_paused(bool is_paused) const { family_.signal(kName, is_paused ? SIGSTOP : SIGCONT); }
  /// A positive offset is ahead.
  void set_clock(std::int64_t offset_seconds);
  /// Waits until its archive has a full backup, and the log from there up to `time`.
  void await_recorded(Nanos time);

 private:
  static constexpr const char* kName = "backup";

  void expect_running();
  Status check_recorded(Nanos time) const;

  const RunOptions& options_;
  const Servers& servers_;
  Driver& driver_;
  tools::ProcessFamily family_;
};

}  // namespace annulus::chaos
