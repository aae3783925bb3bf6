#include "node/server/telemetry/request_proof.h"

#include "node/server/telemetry/request_guard.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {

Result<std::string> prove_request(const ClusterConfig& cluster, const std::string& socket_path,
                                  const std::string& path, const std::string& query) {
  if (cluster.secret_file.empty()) return path + "?" + query;
  const auto keyring = read_secret_file(cluster.secret_file);
  if (!keyring) return keyring.error();
  const Result<std::string> challenge = fetch_telemetry(socket_path, kChallengePath);
  if (!challenge) return challenge.error();
  return proven_request(keyring->current, path, query, *challenge);
}

}  // namespace annulus::tools
