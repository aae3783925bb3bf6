// A backup's dealings with one replica: it gets a lease there and keeps it, and reads a root and
// its extents. BackupAttempt owns it, and gives it the frames of that replica.
#pragma once

#include <optional>
#include <string>

#include "recovery/transfer/peer.h"
#include "tools/cli/backup/backup_sources.h"

namespace annulus::tools {

class SourceLink {
 public:
  /// `units` outlives it.
  SourceLink(BackupSource source, const statemachine::UnitTable& units, Nanos now);

  const BackupSource& source() const { return source_; }
  /// Whether the replica has a root under a lease, and so will cut at the marker.
  bool is_prepared() const { return is_prepared_; }
  /// Reads the catalog of a root that is as of `instance` or later.
  void want_root(consensus::Instance instance);
  /// Null until that has been read, and after a failure.
  const recovery::Catalog* catalog() { return peer_.catalog(); }
  void read(std::shared_ptr<recovery::Io> io) { peer_.start(std::move(io)); }
  /// Why nothing more can be read from the replica; empty while all is well.
  const std::string& failure() const { return failure_; }
  /// Whether that failure may mean that the replica's process has ended.
  bool may_have_ended() const { return may_have_ended_; }

  void on_frame(const consensus::Received& in, Nanos now);
  /// `heard` says that all that has arrived was read.
  void tick(Nanos now, consensus::Effects& effects, bool heard);
  /// Tells the replica that it need not keep the root any longer.
  void release(consensus::Effects& effects) const;

 private:
  const BackupSource source_;
  const recovery::TransferOptions options_;
  dataplane::Counters<recovery::ReceiverCounter> counters_;
  recovery::Peer peer_;
  consensus::Instance wanted_;
  bool is_prepared_ = false;
  bool has_accepted_ = false;  // the request for a root
  bool may_have_ended_ = false;
  Nanos ask_at_ = 0;
  Nanos unanswered_since_;
  std::string failure_;
};

}  // namespace annulus::tools
