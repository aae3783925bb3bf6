// Chooses which replica answers each value of a proposer. ReplicaRotation gives their order. One
// that was late or says that it is behind is avoided, and now and then a single value finds out
// whether it answers again. Pure.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/proposer/replica_rotation.h"
#include "consensus/ring.h"
#include "consensus/wire/messages.h"

namespace annulus::consensus {

class Repliers {
 public:
  /// Candidates are the replicas that hold all of `partitions`. If `divided`, every replica is one,
  /// and the methods consider only those that hold some of the `wanted` partitions.
  Repliers(const Configuration& configuration, PartitionMask partitions, bool divided,
           const dataplane::Transport* transport);

  /// The configuration has changed.
  void on_configuration();
  std::uint32_t count(PartitionMask wanted = kAllPartitions) const {
    return static_cast<std::uint32_t>(candidates_for(wanted).size());
  }

  /// The replica that is to answer the value with `sequence`. A suspected replica passes its trial
  /// if it answers that value within `timeout`.
  std::uint16_t next(std::uint64_t sequence, Nanos timeout, Nanos now,
                     PartitionMask wanted = kAllPartitions);
  /// Works like next(), but returns a suspected replica only if every replica is suspected.
  std::uint16_t next_trusted(std::uint64_t sequence, Nanos timeout, Nanos now,
                             PartitionMask wanted = kAllPartitions);
  /// The replica for the `attempt`th query (from 1) about a value that `replier` did not answer.
  std::uint16_t for_query(std::uint16_t replier, std::uint32_t attempt,
                          PartitionMask wanted = kAllPartitions) const;

  /// Whether each partition has a candidate that is not among `replicas`, which has a bit for each.
  bool can_do_without(std::uint32_t replicas, PartitionMask wanted = kAllPartitions) const;

  bool suspects(std::uint16_t replica) const { return replicas_[replica].avoided_until != 0; }
  /// Avoids the replica, at first for a few times `timeout`. Returns false if it is avoided
  /// already.
  bool suspect(std::uint16_t replica, Nanos timeout, Nanos now);
  /// Suspects a replica that is behind. Returns false if no trusted replica could take its place.
  bool avoid(std::uint16_t replica, Nanos timeout, Nanos now);
  /// The replica has answered. `in_time` says that no other replica's answer came first.
  void on_reply(std::uint16_t replica, std::uint64_t sequence, bool in_time, Nanos now);
  /// See ReplicaRotation::on_answer().
  void record_delay(std::uint16_t replica, Nanos sent_at, Nanos now) {
    rotation_.on_answer(replica, sent_at, now);
  }

 private:
  struct Replica {
    Nanos avoided_until = 0;  // 0 unless it is suspected.
    Nanos avoided_for = 0;
    std::uint64_t trial_sequence = 0;
    Nanos trial_until = 0;
    Nanos heard_at = 0;
  };
  static constexpr std::uint16_t kNobody = 0xffff;

  std::span<const std::uint16_t> candidates() const { return rotation_.replicas(); }
  /// The candidate that was heard last. It is `except` only if there is no other.
  std::uint16_t last_heard(std::uint16_t except, PartitionMask wanted) const;
  PartitionMask held_by(std::uint16_t candidate) const;
  bool will_hold(std::uint16_t candidate, PartitionMask wanted) const;
  /// Returns all candidates if none holds any of `wanted`.
  std::vector<std::uint16_t> candidates_for(PartitionMask wanted) const;

  const Configuration& configuration_;
  const PartitionMask partitions_;
  const bool divided_;
  ReplicaRotation rotation_;
  std::array<Replica, kLearnersMax> replicas_{};
};

}  // namespace annulus::consensus
