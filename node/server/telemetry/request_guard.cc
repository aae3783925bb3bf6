#include "node/server/telemetry/request_guard.h"

#include <algorithm>
#include <string_view>

namespace annulus::tools {
namespace {

constexpr std::string_view kChallengeField = "&challenge=";
constexpr std::size_t kChallengeBytes = 16;

dataplane::auth::ByteSpan text_bytes(std::string_view text) {
  return std::as_bytes(std::span(text));
}

}  // namespace

std::string proven_request(const dataplane::auth::Secret& secret, const std::string& path,
                           const std::string& query, const std::string& challenge) {
  const std::string request = path + "?" + query + std::string(kChallengeField) + challenge;
  const auto proof =
      dataplane::auth::Hmac(secret).of(text_bytes("annulus request "), text_bytes(request));
  return request + "&proof=" + dataplane::auth::to_hex(proof);
}

Result<RequestGuard> RequestGuard::open(const ClusterConfig& cluster) {
  RequestGuard guard;
  if (cluster.secret_file.empty()) return guard;
  const Result<WatchedSecret> secret = watch_secret_file(cluster.secret_file);
  if (!secret) return secret.error();
  guard.secret_ = *secret;
  return guard;
}

std::string RequestGuard::challenge() {
  std::array<std::byte, kChallengeBytes> random{};
  dataplane::auth::fill_random(random);
  if (challenges_.size() == kChallengesMax) challenges_.pop_front();
  challenges_.push_back(
      {dataplane::auth::to_hex(random), std::chrono::steady_clock::now() + kChallengeLasts});
  return challenges_.back().text;
}

Status RequestGuard::admit(const std::string& path, const std::string& query) {
  if (secret_ == nullptr) return {};
  const std::size_t field = query.rfind(kChallengeField);
  if (field == std::string::npos) {
    return Error{"this request needs the cluster's secret; set 'secret_file' in [cluster]"};
  }
  const std::string text = query.substr(field + kChallengeField.size(), 2 * kChallengeBytes);
  const auto issued = std::ranges::find(challenges_, text, &Challenge::text);
  if (issued == challenges_.end() || std::chrono::steady_clock::now() > issued->expires) {
    return Error{"the proof of the cluster's secret has been used or has expired; try again"};
  }
  challenges_.erase(issued);
  const std::string request = path + "?" + query;
  const auto proves = [&](const dataplane::auth::Secret& secret) {
    const std::string expected = proven_request(secret, path, query.substr(0, field), text);
    return dataplane::auth::equal_in_constant_time(text_bytes(expected), text_bytes(request));
  };
  const dataplane::auth::Keyring keyring = secret_->load();
  if (proves(keyring.current) || (keyring.spare && proves(*keyring.spare))) return {};
  return Error{"the request was not made with the secret of the node, which has " +
               describe(keyring) + "; use the node's secret file"};
}

}  // namespace annulus::tools
