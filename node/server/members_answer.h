// What an acceptor tells of the cluster's members over the telemetry socket, and the changes of
// them that it is asked for there: `GET /members`, `GET /members?operation=7&verb=1&...`.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>

#include "consensus/stages/acceptor_node.h"

namespace annulus::tools {

class RequestGuard;

/// One thread. The arguments outlive it.
class MembersAnswer {
 public:
  MembersAnswer(consensus::AcceptorNode& node, const consensus::Configuration& ring,
                RequestGuard& guard)
      : node_(node), ring_(ring), guard_(guard) {}

  /// {"epoch", "from", "settled", "standing", "majority_lost", "operations", "verdict",
  ///  "acceptors": [{"id", "address"}], "replicas": [{"id", "address", "partitions"}]}.
  /// With a query, which is a change as to_query() writes it, the node is asked for that as well.
  /// That needs a proof of the cluster's secret (request_guard.h).
  std::string operator()(const std::string& query);

 private:
  consensus::AcceptorNode& node_;
  const consensus::Configuration& ring_;
  RequestGuard& guard_;
};

std::string to_query(const consensus::Change& change);
/// "member", "joining", "removed", "majority lost".
const char* to_string(consensus::Standing standing);
/// {"epoch", "from", "feature_level", "service_versions", "operations", "acceptors", "replicas"}.
nlohmann::json to_json(const consensus::Configuration& configuration);
/// The versions of the services from id 1 on, without the ones at the end that are 1.
nlohmann::json service_versions_json(const consensus::Versions& versions);
/// Reads "feature_level" and "service_versions" of an object.
consensus::Versions versions_of(const nlohmann::json& told);

}  // namespace annulus::tools
