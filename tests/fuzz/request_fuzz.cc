// Gives a RequestGuard arbitrary queries around a challenge that it has issued. It must admit none
// of them, and must admit any query that has a real proof, but only once.
#include <unistd.h>

#include <filesystem>
#include <string>
#include <utility>

#include "node/server/telemetry/request_guard.h"

namespace annulus::tools {
namespace {

constexpr dataplane::auth::Secret kFuzzedSecret{std::byte{1}};

/// The guard keeps its keys after the file is gone.
RequestGuard open_fuzzed_guard() {
  ClusterConfig cluster;
  cluster.secret_file =
      std::filesystem::temp_directory_path() / ("request-fuzz-" + std::to_string(getpid()));
  CHECK(create_secret_file(cluster.secret_file, {kFuzzedSecret}).ok());
  Result<RequestGuard> guard = RequestGuard::open(cluster);
  unlink(cluster.secret_file.c_str());
  CHECK(guard.ok());
  return std::move(guard).value();
}

void try_query(const std::string& query) {
  static RequestGuard guard = open_fuzzed_guard();
  CHECK(!guard.admit("/members", query));
  CHECK(!guard.admit("/members", query + "&challenge=" + guard.challenge() + query));
  const std::string request = proven_request(kFuzzedSecret, "/members", query, guard.challenge());
  const std::string proven = request.substr(request.find('?') + 1);
  CHECK(guard.admit("/members", proven).ok());
  CHECK(!guard.admit("/members", proven));
}

}  // namespace
}  // namespace annulus::tools

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  annulus::tools::try_query({reinterpret_cast<const char*>(data), size});
  return 0;
}
