// A taker's side of a merge of two groups (consensus/partitions.h): it gets a root from the givers,
// offers that to the engine, and loads the units that the engine takes of it. The replica's own
// classes stay in memory and go on executing. The network stage's core owns it.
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
              const StoreOptions& store_options, const TransferOptions& options)
      : link_(link),
        givers_(setting, link.units, options, PeerSet::Group::kGivers),
        loader_(link, kRecoveryModes[0], store_options) {}

  PeerSet& givers() { return givers_; }
  /// Whether the engine lacks any of the givers' state. A merge begins only while the replica's own
  /// state is whole.
  bool is_active() const { return stage_ != Stage::kIdle; }
  /// The givers are gone, so the replica has to get the merged state from its own group.
  bool is_hopeless() const { return is_active() && givers_.empty(); }
  /// From 0 to 1.
  double progress() const { return stage_ == Stage::kLoading ? loader_.progress() : 0; }
  const std::optional<std::string>& failure() const { return failure_; }

  /// Another root is going to replace the whole state. Returns true once the engine and the workers
  /// use nothing of this merge any more.
  bool abandon(Nanos now);
  /// Returns when to be called again.
  Nanos tick(Nanos now, consensus::Effects& effects, bool heard);

 private:
  enum class Stage : std::uint8_t { kIdle, kAsking, kOffered, kLoading };

  std::vector<Source*> frozen_sources(Nanos now);
  void offer(const Catalog& root);
  void load(std::vector<Source*> sources, Nanos now);

  statemachine::StorageLink& link_;
  PeerSet givers_;
  Loader loader_;
  Stage stage_ = Stage::kIdle;
  consensus::Instance merged_at_{};
  Nanos retry_at_ = 0;
  std::optional<std::string> failure_;
};

}  // namespace annulus::recovery
