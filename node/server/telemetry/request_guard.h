// Proof of the cluster's secret for administrative requests on a node's unix socket. The asking
// side fetches a challenge, and appends it to its query with an HMAC of path, query and challenge.
// The node accepts each challenge once. request_proof.h has the asking side.
#pragma once

#include <chrono>
#include <deque>
#include <string>

#include "node/config.h"
#include "node/config/secret_file.h"

namespace annulus::tools {

constexpr const char* kChallengePath = "/challenge";

/// One thread.
class RequestGuard {
 public:
  static constexpr std::size_t kChallengesMax = 64;
  static constexpr std::chrono::seconds kChallengeLasts{30};

  /// If the cluster has no secret, the guard admits every request.
  static Result<RequestGuard> open(const ClusterConfig& cluster);

  /// The answer to kChallengePath.
  std::string challenge();
  /// Fails unless `query` ends with a valid proof for a challenge that has not been used.
  Status admit(const std::string& path, const std::string& query);

 private:
  struct Challenge {
    std::string text;
    std::chrono::steady_clock::time_point expires;
  };

  WatchedSecret secret_;
  std::deque<Challenge> challenges_;  // Oldest first.
};

/// "PATH?QUERY" with the proof for `challenge`.
std::string proven_request(const dataplane::auth::Secret& secret, const std::string& path,
                           const std::string& query, const std::string& challenge);

}  // namespace annulus::tools
