// Lets other replicas and backups read this one's store. A reader that asks gets a root under a
// lease, which keeps that root's blocks from being used again. The engine does nothing for it but
// make a cut. The network stage's core owns it.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "consensus/effects.h"
#include "consensus/wire/port.h"
#include "consensus/wire/transfer_messages.h"
#include "recovery/store/checkpointer.h"
#include "recovery/transfer/transfer_options.h"

namespace annulus::recovery {

class StateServer {
 public:
  static constexpr std::uint32_t kChunkBuffers = 256;

  /// The references outlive it.
  StateServer(Checkpointer& checkpointer, const TransferOptions& options)
      : checkpointer_(checkpointer), options_(options), pool_(kChunkBuffers, options.chunk_bytes) {}

  /// Unless the replica `can_cut`, it offers only the root that it has.
  void on_ask(const consensus::Received& in, bool can_cut, Nanos now, consensus::Effects& effects);
  void tell_to_wait(const consensus::Received& ask, consensus::Effects& effects);
  void on_pull(const consensus::Received& in, Nanos now, consensus::Effects& effects);
  /// The marker of a backup (backup_marker.h) has just gone to an engine that can cut.
  void on_marker(const consensus::ValueId& marker, consensus::Instance instance);
  /// Ends all leases, because the store in memory is about to go.
  void forget();
  /// Returns when to be called again.
  Nanos tick(Nanos now, consensus::Effects& effects);

  dataplane::Counters<SourceCounter>& counters() { return counters_; }

 private:
  /// A replica's node id and 0, or kNoNode and the epoch of a backup.
  using Reader = std::pair<consensus::NodeId, std::uint64_t>;
  struct Reading {
    consensus::Endpoint to;
    consensus::StatePull pull;  // Its chunks are cleared as they are sent.
    dataplane::BufferPool* pool = nullptr;
    std::shared_ptr<Io> io = {};
  };
  struct Lease {
    std::uint64_t id = 0;  // 0 while the peer waits for a root
    std::uint64_t revision = 0;
    Nanos used_at = 0;
    Nanos reading_for = 0;      // the time between its pulls
    bool has_pulled = false;    // since the last offer
    std::uint32_t rereads = 0;  // offers that followed a pull
    // Only a backup uses these: its newest marker, and the root at that marker once it is written.
    std::uint64_t marker_sequence = 0;
    consensus::Instance marked{};
    std::optional<RootHead> marked_root = {};
    std::deque<Reading> waiting = {};  // Their reads have not begun.
  };

  static Reader reader_of(const consensus::Received& in);
  static bool is_backup(const Reader& reader) { return reader.first == consensus::kNoNode; }
  bool admits(const Reader& reader) const;
  void begin_readings(Lease& lease);
  Nanos keep_leases(Nanos now);
  void end_leases_that_keep_too_much();
  bool send(Reading& reading, consensus::Effects& effects, std::uint32_t& budget);

  Checkpointer& checkpointer_;
  const TransferOptions& options_;
  dataplane::BufferPool pool_;  // chunks on their way
  /// Standbys and backups may hold their chunks for a long round trip, so they have their own.
  dataplane::BufferPool far_pool_{2 * kFarChunksMax, options_.chunk_bytes};
  std::map<Reader, Lease> leases_;
  std::uint64_t leases_given_ = 0;
  std::list<Reading> readings_;
  std::uint64_t allowance_ = 0;  // bytes that may be sent now
  Nanos ticked_at_ = 0;
  Nanos deadline_ = kNever;
  dataplane::Counters<SourceCounter> counters_;
};

}  // namespace annulus::recovery
