// What an acceptor tells of the cluster's members over the telemetry socket, and the changes of
// them that it is asked for there: `GET /members`, `GET /members?operation=7&verb=1&...`.
// `GET /members?cancel=7` withdraws such a request.
#pragma once

#include <cstdint>
#include <string>

#include "consensus/stages/acceptor_node.h"
#include "node/server/status/member_list.h"

namespace annulus::tools {

class RequestGuard;

/// One thread. The arguments outlive it.
class MembersAnswer {
 public:
  MembersAnswer(consensus::AcceptorNode& node, const consensus::Configuration& ring,
                RequestGuard& guard)
      : node_(node), ring_(ring), guard_(guard) {}

  /// Returns the MemberList as JSON.
  /// With a query, which is a change as to_query() writes it, the node is asked for that as well.
  /// That needs a proof of the cluster's secret (request_guard.h).
  std::string operator()(const std::string& query);

 private:
  consensus::AcceptorNode& node_;
  const consensus::Configuration& ring_;
  RequestGuard& guard_;
};

std::string to_query(const consensus::Change& change);
/// `members` are those that the node has published.
OwnMembership own_membership(consensus::AcceptorNode& node,
                             const consensus::Configuration& members);

}  // namespace annulus::tools
