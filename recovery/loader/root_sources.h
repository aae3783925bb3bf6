// All the places where a replica can find a root: its own store, the previous root of that store,
// its peers, and the empty state at the start of the order. The Recoverer owns it.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "recovery/loader/restored_state.h"
#include "recovery/store/store.h"
#include "recovery/transfer/peer_set.h"

namespace annulus::recovery {

class RootSources {
 public:
  /// `store` is null without a disk. All arguments but `restored` outlive this object.
  RootSources(const consensus::ReplicaRecovery::Setting& setting,
              const statemachine::UnitTable& units, Store* store, const TransferOptions& options,
              dataplane::Counters<ReceiverCounter>& counters,
              std::unique_ptr<RestoredState> restored);

  PeerSet& peers() { return peers_; }
  /// Null if the replica has no root of its own.
  Source* own();
  bool is_own_damaged() const { return !own_.damaged.empty() || !own_.unusable.empty(); }
  /// The sources for a load, with the replica's own store first.
  std::vector<Source*> for_loader();
  /// The roots as of `least` or later, oldest first. The first call waits for the disk.
  std::vector<Source*> roots_from(consensus::Instance least);
  /// Returns a peer's root as of `least` or later, or null.
  Source* peer_root(consensus::Instance least);
  std::size_t peers_without_root();
  bool has_silent_peer();
  /// Whether a peer has just said that its root is coming, or has sent a part of it.
  bool is_root_promised(Nanos now);

  /// Call this before the roots are looked at in a turn.
  void poll(Nanos now);
  /// Drops the peers' roots and what was found damaged in them, so that the peers are asked again.
  void refresh_peers(Nanos now);
  /// Frees what only a load needs.
  void end_load(Nanos now);

 private:
  const consensus::PartitionBoard& partitions_;
  const statemachine::UnitTable& units_;
  Store* const store_;
  PeerSet peers_;
  std::unique_ptr<RestoredState> restored_;  // It stands for the own store until it is loaded.
  const Catalog empty_root_;
  std::optional<Catalog> previous_root_;
  Source own_;
  Source previous_;  // Its reader is set once previous_root_ was looked for.
  Source empty_{.catalog = &empty_root_};
};

}  // namespace annulus::recovery
