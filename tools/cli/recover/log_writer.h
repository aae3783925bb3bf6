// Writes a new acceptor's log in which everything is decided, for `annulus cluster recover`.
// Its calls wait for the disk.
#pragma once

#include <memory>

#include "consensus/ring.h"
#include "node/config.h"
#include "recovery/log/acceptor_log.h"
#include "tools/cli/recover/stopped_log.h"

namespace annulus::tools {

class LogWriter {
 public:
  explicit LogWriter(const Limits& limits) : values_(kValuesMax, limits.value_bytes) {}

  /// Makes the file, or overwrites it. The log begins at `members.base`, and belongs to the only
  /// acceptor of `members`.
  Status create(const std::string& path, std::uint64_t bytes, const recovery::LogIdentity& identity,
                const consensus::Configuration& members);
  /// Appends the value that `source` has for `instance`, which is the next one.
  Status copy(consensus::Instance instance, StoppedLog& source);
  /// Stores the members and a promise, and waits until all is durable.
  Status finish(const consensus::Configuration& members, consensus::Ballot promised);

 private:
  /// So many values are written at once.
  static constexpr std::uint32_t kValuesMax = 256;

  void append(consensus::Keep keep);
  Status wait_until_durable();

  std::string path_;
  dataplane::BufferPool values_;
  std::unique_ptr<recovery::AcceptorLog> log_;
  dataplane::TscClock clock_;
  std::uint64_t appended_ = 0;
  consensus::LogProgress progress_;
  consensus::Ballot highest_ = consensus::kNoBallot;
};

}  // namespace annulus::tools
