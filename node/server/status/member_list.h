// The members of a cluster, as an acceptor answers `GET /members`.
#pragma once

#include <string>
#include <vector>

#include "consensus/ring.h"
#include "node/server/status/node_state.h"

namespace annulus::tools {

/// A change of members that an acceptor was asked for, and that is not done yet.
struct PendingRequest {
  std::uint64_t operation = 0;
  std::string kind;     // It is a noun, such as "addition".
  std::string joining;  // These two are addresses, or empty.
  std::string leaving;
};

/// What an acceptor, or a node that waits to be admitted, says about its place among the members.
struct OwnMembership {
  NodeState standing = NodeState::kUnknown;
  std::uint32_t epoch = 0;
  bool settled = false;  // It has learned what was decided before it joined.
  bool majority_lost = false;
  std::vector<PendingRequest> pending = {};
};

struct ListedMember {
  consensus::NodeId id{};
  std::string address;
};

/// consensus::LearnerMember explains these fields.
struct ListedReplica : ListedMember {
  std::uint32_t index = 0;
  consensus::PartitionMask partitions{};
  consensus::PartitionMask keeps{};
  std::uint64_t retired = 0;

  bool is_splitting() const { return keeps != consensus::PartitionMask{}; }
};

struct MemberList {
  static MemberList of(const consensus::Configuration& configuration);

  /// These two return null if no such member has the address.
  const ListedMember* acceptor_at(const std::string& address) const;
  const ListedReplica* replica_at(const std::string& address) const;

  std::uint32_t epoch = 0;
  std::uint64_t from = 0;  // They are in force from this instance on.
  consensus::Versions versions;
  consensus::GroupMerge merge;
  std::vector<std::uint64_t> operations;  // These are the ids of the latest changes.
  std::vector<ListedMember> acceptors;
  std::vector<ListedReplica> replicas;
  // Only the answer on an acceptor's socket has the next two.
  OwnMembership own;
  std::string verdict;        // It is the outcome of the change that was asked for.
  std::string received_json;  // See status_json.h.
};

/// Returns the versions of the services from id 1 on, without those at the end that are 1.
std::vector<std::uint16_t> listed_service_versions(const consensus::Versions& versions);

}  // namespace annulus::tools
