// Decides which change of members a coordinator proposes next (membership.h), and makes its value.
// Operators and joining nodes request changes. This class adds those that end a move, retire a
// replica or give a cluster its versions and identity. One change waits at a time. The coordinator
// owns it, and orders the value like any other. All times are those that it was awake for.
#pragma once

#include <cstdint>
#include <optional>

#include "consensus/coordinator/credit.h"
#include "consensus/membership/membership.h"

namespace annulus::consensus {

class MemberChanges {
 public:
  /// CoordinatorOptions explains the fields.
  struct Options {
    Nanos replica_gone = 0;
    Versions founding_versions = {};
    std::uint64_t founding_random = 0;
  };

  /// All arguments but the options outlive it.
  MemberChanges(const Configuration& members, const Acceptor& acceptor, const Credit& credit,
                const Options& options)
      : members_(members), acceptor_(acceptor), credit_(credit), options_(options) {}

  /// Takes a change that judge() allows, unless another one waits or a state would be lost.
  ChangeVerdict request(const Change& change, const Credit::Front& front, Nanos now);
  /// Ends a move of partitions once neither side needs the other (partitions.h). A term orders only
  /// one change, so its ballot serves as the operation's id.
  void finish_move(Ballot ballot, const Credit::Front& front, Nanos now);
  /// Retires a replica for which the log is kept, if it is gone, or if `is_log_stuck` says that
  /// waiting has freed no space. Returns whether it has found one.
  bool retire_replica(Ballot ballot, bool is_log_stuck, Nanos now);
  /// Adds the upgrade that gives a new cluster its versions, or any cluster its missing identity.
  void add_founding_values(Ballot ballot, Instance next);

  /// Drops a waiting request that is no longer repeated, because it has expired or was cancelled.
  void drop_abandoned(Nanos now);

  bool is_waiting() const { return waiting_.has_value(); }
  /// Returns the replica that the waiting change removes or replaces, or kNoNode.
  NodeId leaving() const;
  /// The replicas let the waiting change take an instance below this one.
  Instance allowed_below() const;
  /// Encodes the configuration that the waiting change makes at `front.next`. It returns no bytes
  /// if the change has to wait longer.
  Slice encode_next(const Credit::Front& front, dataplane::BufferPool& pool) const;
  /// Call it once the change is proposed, and when the term ends or the members change.
  void clear() {
    waiting_.reset();
    abandoned_at_ = kNever;
  }

 private:
  bool may_go(const Change& change, const Credit::Front& front, Nanos now) const;
  bool may_merge(const GroupMerge& merge, const Credit::Front& front, Nanos now) const;
  bool has_merged(const Credit::Front& front, Nanos now) const;
  bool holds_up_log(std::uint32_t learner, Nanos now) const;
  bool lacks_founding_id(const Configuration& members) const;

  const Configuration& members_;
  const Acceptor& acceptor_;
  const Credit& credit_;
  const Options options_;
  std::optional<Change> waiting_;
  Nanos abandoned_at_ = kNever;  // The changes that this class adds are never abandoned.
};

}  // namespace annulus::consensus
