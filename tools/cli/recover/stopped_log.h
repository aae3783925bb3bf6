// The log of an acceptor that is not running. It stays locked while this object exists, and is only
// read. `annulus cluster recover` copies values from it into a new log.
#pragma once

#include <memory>
#include <string>

#include "recovery/log/log_scan.h"

namespace annulus::tools {

class StoppedLog {
 public:
  /// Verifies the whole log. Fails if it is in use, or damaged beyond repair.
  static Result<StoppedLog> open(const std::string& path);

  const recovery::LogIdentity& identity() const { return identity_; }
  const consensus::RecoveredAcceptor& known() const { return scan_->recovered; }

  /// Reads the last record of an instance that the log has, and its value's bytes into `into`.
  Result<recovery::LogRecord> read(consensus::Instance instance, std::span<std::byte> into);

 private:
  StoppedLog() = default;

  std::unique_ptr<recovery::Disk> disk_;
  recovery::LogIdentity identity_;
  std::unique_ptr<recovery::LogScan> scan_;
  // The blocks that were read last. Records are mostly asked for in the order of the log.
  recovery::Aligned window_;
  std::uint64_t window_from_ = 0;
  std::uint64_t window_below_ = 0;
};

}  // namespace annulus::tools
