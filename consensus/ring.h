// The configuration of one ring: who accepts, who learns, and how frames reach them.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/types.h"
#include "consensus/versions.h"
#include "dataplane/transport.h"

namespace annulus::consensus {

using dataplane::Endpoint;

/// How a frame reaches all acceptors and learners.
enum class Dissemination : std::uint8_t {
  kMulticast,  // one IP multicast: the payload leaves the coordinator once (M-Ring)
  kFanout,     // a unicast copy each
  kRing,       // each node passes it to the next: every link carries the payload once (U-Ring);
               // while a member is not heard of, a copy each
};

/// `incarnation` is what a node that asked to be admitted calls itself: by it, it finds out which
/// id it was given. 0 of bootstrap members.
struct Member {
  NodeId id{};
  Endpoint endpoint;
  std::uint64_t incarnation = 0;
  bool operator==(const Member&) const = default;
};
struct LearnerMember {
  NodeId id{};  // kNoNode: nobody has this place any more
  Endpoint endpoint;
  PartitionMask partitions = kAllPartitions;
  std::uint64_t incarnation = 0;
  /// It was retired there: what it has on its disk counts again once that is of later
  /// (log_retention.h).
  Instance retired{};
  /// While partitions move (partitions.h): those of its own that it will be left with.
  PartitionMask keeps{};

  bool moves() const { return keeps != PartitionMask{}; }
  /// Replicas of which this is the same can give each other their state, also after a move.
  PartitionMask side() const { return moves() ? keeps : partitions; }
  bool operator==(const LearnerMember&) const = default;
};

/// The last merge of two groups of replicas (partitions.h).
struct GroupMerge {
  std::uint16_t number = 0;  // So many have begun.
  // The partitions of the two groups. They are empty once the merge is finished.
  PartitionMask givers{};
  PartitionMask takers{};

  bool is_under_way() const { return givers != PartitionMask{}; }
  bool involves(PartitionMask group) const {
    return is_under_way() && (group == givers || group == takers);
  }
  /// The partitions that a group will be left with. Clients go by these from the start.
  PartitionMask outcome_for(PartitionMask group) const {
    if (!involves(group)) return group;
    return PartitionMask{group == takers ? raw(givers) | raw(takers) : 0};
  }
  bool operator==(const GroupMerge&) const = default;
};

/// What a replica reports of merges.
struct alignas(4) MergeStanding {
  std::uint16_t done = 0;  // Its state has been through so many.
  /// False if a divided service is stored as one unit, since two such units cannot be joined.
  bool is_possible = true;
};

/// An agreed set of members; how it changes is told in membership.h. Indices into `acceptors`
/// travel in messages and hold within an epoch, those into `learners` for as long as the member
/// does.
struct Configuration {
  std::uint32_t epoch = 1;              // of the bootstrap; one more with each change
  Instance from = kFirstInstance;       // governs from here on
  Instance base = kFirstInstance;       // what newcomers must hold, up to `from`
  std::vector<Member> acceptors;        // at most kAcceptorsMax
  std::vector<LearnerMember> learners;  // at most kLearnersMax
  /// The changes made last, by operation id; the newest first.
  std::array<std::uint64_t, 8> operations{};
  GroupMerge merge;
  // Not subject to change.
  Endpoint group;  // multicast group of the ring
  Dissemination dissemination = Dissemination::kMulticast;
  /// An upgrade raises them. They come last, since programs may initialize the others by position.
  Versions versions = {};
  /// The identity, once it has been decided. It never changes.
  FoundingId founding = kNoFounding;

  int majority() const { return static_cast<int>(acceptors.size()) / 2 + 1; }
  std::optional<std::uint32_t> acceptor_index(NodeId id) const;
  std::optional<std::uint32_t> learner_index(NodeId id) const;
};

}  // namespace annulus::consensus
