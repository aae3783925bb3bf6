// Has the cluster take a snapshot, and reads its pieces through a proxy, one group after the other.
// Only one replica of each group has the snapshot. A proxy may ask the replicas in turn, so a
// request is repeated until it reaches that one.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "node/server/process/signals.h"
#include "tools/cli/migrate/redis_port.h"
#include "tools/cli/migrate/snapshot_replies.h"

namespace annulus::tools {

/// Fails once Ctrl-C was pressed or SIGTERM has arrived.
Status expect_no_stop(const StopSignals& signals);

class SnapshotReader {
 public:
  SnapshotReader(RedisPort& port, const StopSignals& signals) : port_(port), signals_(signals) {}
  SnapshotReader(const SnapshotReader&) = delete;
  SnapshotReader& operator=(const SnapshotReader&) = delete;
  /// Releases what is left of the snapshot.
  ~SnapshotReader() { release_all(); }

  Status begin();
  /// Returns nothing after the last piece.
  Result<std::optional<SnapshotPiece>> next();
  /// Whether next() has failed because a replica's snapshot is gone, so that a new one may succeed.
  bool is_lost() const { return is_lost_; }

 private:
  using Clock = std::chrono::steady_clock;

  bool reaches_holder(const std::string& token);
  Status fetch_chunk();
  Result<FlatReply> ask_holder(const RedisPort::Words& words);
  Status renew_waiting_groups();
  void release(const std::string& token);
  void release_all();

  RedisPort& port_;
  const StopSignals& signals_;
  std::deque<std::string> tokens_;  // The first is that of the group which is being read.
  std::uint64_t chunk_next_ = 0;
  std::deque<SnapshotPiece> pieces_;  // fetched, but not yet returned
  Clock::time_point renewed_at_;
  bool is_lost_ = false;
};

}  // namespace annulus::tools
