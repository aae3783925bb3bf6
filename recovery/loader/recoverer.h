// Decides from which root a replica goes on, and sees its load through. A restart, a replica that
// was away, a new replica and a partition move differ only in where that root and its units are
// found. The network stage's core owns it.
//
// Rules:
// - A replica begins with its own root. It changes to a peer's if the acceptors no longer have what
//   follows, if the peer is far ahead, or if some unit can be had only as of a later instance.
// - First it learns, then it asks for a root that reaches what it has learned.
// - No peer's root takes a replica back behind a state that it has had whole.
// - If no peer completes a load, the replica continues from its own disk and the acceptors' logs,
//   as a restart would. So nothing may assume that the executed instance only grows.
// - What is ordered during a load waits in memory. Half of the room for that is given at once, and
//   the rest as the load proceeds, so a load that would be outrun slows the order down instead.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "recovery/loader/group_merger.h"
#include "recovery/loader/restored_state.h"
#include "recovery/store/checkpointer.h"
#include "recovery/transfer/order_buffer.h"
#include "recovery/transfer/peer_set.h"

namespace annulus::recovery {

class Recoverer {
 public:
  /// The references outlive it.
  Recoverer(const consensus::ReplicaRecovery::Setting& setting, statemachine::StorageLink& link,
            Checkpointer& checkpointer, const RecoveryMode& mode, const StoreOptions& store_options,
            const TransferOptions& options, std::unique_ptr<RestoredState> restored);

  OrderBuffer& buffer() { return buffer_; }
  dataplane::Counters<ReceiverCounter>& counters() { return counters_; }
  /// Whoever reads from the replica with this index.
  Peer& peer(std::size_t index) {
    return (merger_.givers().is_peer(index) ? merger_.givers() : peers_).all()[index];
  }
  Loader& loader() { return loader_; }

  /// The engine has the state of one instance, and all of it.
  bool is_whole() const { return stage_ == Stage::kWhole && !merger_.is_active(); }
  /// The engine has a state or is loading one, and its mode lets it take commands.
  bool takes_commands() const;
  /// Whether the engine may be given another value.
  bool has_room() const;
  /// The state is not, or not all, on this replica yet.
  bool lacks_state() const;
  const std::optional<std::string>& failure() const { return failure_; }
  /// From having to ask to executing again.
  const dataplane::Histogram& absent_ns() const { return absent_ns_; }

  /// Returns when to be called again.
  Nanos tick(Nanos now, consensus::Effects& effects, bool heard);

 private:
  enum class Stage : std::uint8_t {
    kWhole,
    kAsking,
    kChosen,     // waits until the workers have left the previous load
    kDelivered,  // waits until the engine has taken the root
    kLoading,
  };

  Nanos follow_merge(Nanos now, consensus::Effects& effects, bool heard);
  void limit_waiting(std::uint64_t order_bytes, std::uint64_t stored_bytes);
  Nanos watch_log(Nanos now);
  void begin_asking(Nanos now);
  std::optional<Peer::Wish> wish(Nanos now);
  Source* find_root(consensus::Instance least, Nanos now);
  void choose(Source& origin);
  void deliver_root(Nanos now);
  void begin_load(Nanos now);
  void load(Nanos now);
  void find_stuck_units(Nanos now);
  void go_back();
  bool has_own_root_failed() const;
  Source* own_root();
  Source* open_previous_root();
  std::vector<Source*> own_sources();
  consensus::Instance least_root() const;
  bool is_origin_on_own_disk() const { return origin_ == &own_ || origin_ == &previous_; }

  const consensus::ReplicaRecovery::Setting setting_;
  statemachine::StorageLink& link_;
  Checkpointer& checkpointer_;
  const RecoveryMode& mode_;
  const TransferOptions& options_;
  OrderBuffer buffer_;
  dataplane::Counters<ReceiverCounter> counters_;
  PeerSet peers_;
  Loader loader_;
  GroupMerger merger_;
  const Catalog no_root_;
  std::optional<Catalog> previous_root_;
  std::unique_ptr<RestoredState> restored_;  // stands for the own store until the state is whole
  Source own_;
  Source previous_;  // Its reader is set once previous_root_ was looked for.
  Source nothing_;
  Stage stage_ = Stage::kWhole;
  Source* origin_ = nullptr;  // of the root that is chosen or being loaded
  consensus::Instance target_{};
  bool is_fetching_ = false;       // some of the state comes from peers
  bool has_missed_merge_ = false;  // Replaying the logs would end at that merge again.
  bool is_announced_ = false;
  bool has_asked_ = false;
  std::uint32_t stuck_unit_ = 0;  // the last one that no source could give
  std::uint64_t roots_delivered_ = 0;
  std::uint64_t order_bytes_at_root_ = 0;
  std::uint64_t waiting_bytes_max_ = 0;
  consensus::Instance reached_{};  // It has had the whole state before this instance.
  consensus::Instance behind_at_{};
  Nanos behind_since_ = 0;
  Nanos blocked_since_ = kNever;  // the buffer is full, or units are stuck
  Nanos retry_at_ = 0;
  Nanos started_at_ = kNever;
  Nanos asking_since_ = kNever;
  std::optional<std::string> failure_;
  dataplane::Histogram absent_ns_;
};

}  // namespace annulus::recovery
