// A taker's side of a merge of two groups (consensus/membership/partitions.h): it gets a root from
// the givers, offers that to the engine, and loads the units that the engine takes of it. The
// replica's own classes stay in memory and go on executing. The network stage's core owns it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "recovery/loader/loader.h"
#include "recovery/transfer/peer_set.h"

namespace annulus::recovery {

class GroupMerger {
 public:
  /// The references outlive it.
  GroupMerger(const consensus::ReplicaRecovery::Setting& setting, statemachine::StorageLink& link,
              Loader& loader, const TransferOptions& options,
              dataplane::Counters<ReceiverCounter>& counters)
      : link_(link),
        loader_(loader),
        givers_(setting, link.units, options, counters, PeerSet::Group::kGivers) {}

  PeerSet& givers() { return givers_; }
  /// Whether the engine lacks any of the givers' state. A merge begins only while the replica's own
  /// state is whole.
  bool is_active() const { return stage_ != Stage::kIdle; }
  /// The givers are gone, so the replica has to get the merged state from its own group.
  bool is_hopeless() const { return is_active() && givers_.empty(); }
  bool is_asking() const { return is_active() && stage_ != Stage::kLoading; }
  /// Whether the engine may be reading the link's root.
  bool is_offered() const { return link_.need.load() == statemachine::StorageLink::Need::kOffered; }
  const std::optional<std::string>& failure() const { return failure_; }

  /// Ends its use of the loader and of the givers.
  void abandon();
  /// Returns when to be called again.
  Nanos tick(Nanos now, consensus::Effects& effects, bool heard);

 private:
  enum class Stage : std::uint8_t { kIdle, kAsking, kOffered, kLoading };

  std::vector<Source*> frozen_sources(Nanos now);
  void offer(const Catalog& root);
  Nanos load(std::vector<Source*> sources, Nanos now);

  statemachine::StorageLink& link_;
  Loader& loader_;
  PeerSet givers_;
  Stage stage_ = Stage::kIdle;
  consensus::Instance merged_at_{};
  Nanos retry_at_ = 0;
  Nanos refresh_at_ = kNever;  // the givers' roots, while units are stuck
  std::optional<std::string> failure_;
};

}  // namespace annulus::recovery
