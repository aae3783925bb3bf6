// The replicas from which this one can load, in whatever configuration is current. The network
// stage's core owns it.
#pragma once

#include <algorithm>
#include <deque>
#include <vector>

#include "consensus/learner/replica_recovery.h"
#include "recovery/transfer/peer.h"

namespace annulus::recovery {

class PeerSet {
 public:
  enum class Group : std::uint8_t {
    kOwn,     // They hold the same partitions.
    kGivers,  // Its own group is taking their partitions.
  };

  /// The references outlive it.
  PeerSet(const consensus::ReplicaRecovery::Setting& setting, const statemachine::UnitTable& units,
          const TransferOptions& options, dataplane::Counters<ReceiverCounter>& counters,
          Group group)
      : configuration_(setting.configuration),
        self_(setting.self),
        group_(group),
        asks_all_(options.asks_all_peers) {
    for (std::uint32_t i = 0; i < consensus::kLearnersMax; ++i) {
      peers_.emplace_back(units, options, counters);
    }
  }

  /// By the learner's index. Only those for which is_peer() is true are ever asked.
  std::deque<Peer>& all() { return peers_; }
  bool is_peer(std::size_t index) const {
    const auto& learners = configuration_.learners;
    if (index >= learners.size() || index == self_ || self_ >= learners.size() ||
        learners[index].id == consensus::kNoNode) {
      return false;
    }
    const consensus::PartitionMask own = learners[self_].partitions;
    if (group_ == Group::kOwn) return learners[index].partitions == own;
    return own == configuration_.merge.takers &&
           learners[index].partitions == configuration_.merge.givers;
  }
  bool empty() const {
    for (std::size_t i = 0; i < configuration_.learners.size(); ++i) {
      if (is_peer(i)) return false;
    }
    return true;
  }

  /// Has the peers asked for a root, and sends their reads.
  Nanos tick(const std::optional<Peer::Wish>& wish, Nanos now, consensus::Effects& effects,
             bool heard) {
    Nanos deadline = kNever;
    bool is_helped = false;
    for (std::size_t i = 0; i < peers_.size(); ++i) {
      if (!is_peer(i)) {
        peers_[i].forget(now);
        continue;
      }
      peers_[i].want(asks_all_ || !is_helped ? wish : std::nullopt);
      is_helped |= !peers_[i].is_unhelpful();
      deadline = std::min(deadline,
                          peers_[i].tick(configuration_.learners[i].endpoint, now, effects, heard));
    }
    return deadline;
  }
  void forget(Nanos ask_at) {
    for (Peer& peer : peers_) {
      peer.want({});
      peer.forget(ask_at);
    }
  }

 private:
  const consensus::Configuration& configuration_;
  const std::uint32_t self_;
  const Group group_;
  const bool asks_all_;
  std::deque<Peer> peers_;
};

}  // namespace annulus::recovery
