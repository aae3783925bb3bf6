// Two releases of a program with the built-in services and one of its own, for upgrade.py. With
// NEXT_RELEASE in its environment, it has the test level and version 2 of that service. With
// PREVIOUS_RELEASE, it offers only the oldest level that is served.
#include <poll.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

#include "annulus/client.h"
#include "annulus/main.h"
#include "consensus/test_level.h"
#include "tests/support/versioned_counter.h"

namespace {

/// CONFIG: counts until its input is closed, and prints each sum. Any failure ends it.
int count(const std::vector<std::string>& arguments) {
  const auto cluster = annulus::RemoteCluster::open(arguments.at(0));
  if (!cluster) return std::puts(cluster.error().message.c_str()), 1;
  const auto client = cluster.value()->make_blocking_client();
  if (!client) return std::puts(client.error().message.c_str()), 1;
  const std::byte command{};
  for (pollfd input{STDIN_FILENO, POLLIN, 0}; poll(&input, 1, 1) == 0;) {
    const auto reply = client.value()->call(2, 0, {&command, 1}, 60 * annulus::kSecond);
    if (!reply) return std::puts(reply.error().message.c_str()), 1;
    if (reply->status != annulus::CommandStatus::kOk) return std::puts(to_string(reply->status)), 1;
    std::puts(std::string(reply->text()).c_str());
    (void)std::fflush(stdout);
  }
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  const bool is_next = secure_getenv("NEXT_RELEASE") != nullptr;
  if (is_next) annulus::consensus::simulated_newest_level = annulus::consensus::kTestLevel;
  if (secure_getenv("PREVIOUS_RELEASE") != nullptr) {
    annulus::consensus::simulated_newest_level = annulus::consensus::kOldestServedLevel;
  }
  annulus::ServiceMaker counter =
      annulus::state_machine<annulus::support::VersionedCounter>("counter");
  counter.versions.newest = is_next ? 2 : 1;
  return annulus::main(argc, argv, {annulus::kv_service(), counter, annulus::btree_service()},
                       {annulus::command("count", "CONFIG", count)});
}
