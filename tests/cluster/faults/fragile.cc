// The nodes and the client of a service that ends its process on some commands; see fragile.py,
// fragile_reads.py and dpdk_client.py.
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <future>
#include <memory>

#include "annulus/client.h"
#include "annulus/main.h"
#include "tests/support/fragile_service.h"

namespace {

int fail(const annulus::Error& error) {
  std::fprintf(stderr, "error: %s\n", error.message.c_str());
  return 1;
}

/// CONFIG ADDRESS DEVICE: two clients on one DPDK port count up, each on a thread of its own.
/// Prints the last count, and why there is no third client.
int share_port(const std::vector<std::string>& arguments) {
  constexpr int kCommandsEach = 50;
  const auto cluster = annulus::RemoteCluster::open(
      arguments.at(0), {.address = arguments.at(1), .device = arguments.at(2), .clients_max = 2});
  if (!cluster) return fail(cluster.error());
  std::vector<std::future<int>> counts;
  for (int i = 0; i < 2; ++i) {
    const auto client = cluster.value()->make_blocking_client();
    if (!client) return fail(client.error());
    counts.push_back(std::async(std::launch::async, [client = client.value()] {
      int count = 0;
      for (int sent = 0; sent < kCommandsEach; ++sent) {
        const std::byte command{0};
        const auto reply = client->call(1, 0, {&command, 1}, 30 * annulus::kSecond);
        if (!reply || reply->bytes.empty()) return 0;
        count = std::to_integer<int>(reply->bytes[0]);
      }
      return count;
    }));
  }
  const int first = counts[0].get();
  std::printf("%d\n", std::max(first, counts[1].get()));
  std::puts(cluster.value()->make_blocking_client().error().message.c_str());
  return 0;
}

/// CONFIG COMMAND [FLAGS]: sends it, and prints how it ended.
int send(const std::vector<std::string>& arguments) {
  const auto cluster = annulus::RemoteCluster::open(arguments.at(0));
  if (!cluster) return fail(cluster.error());
  const auto client = cluster.value()->make_blocking_client();
  if (!client) return fail(client.error());
  const auto command = static_cast<std::byte>(std::atoi(arguments.at(1).c_str()));
  const auto flags =
      static_cast<std::uint8_t>(arguments.size() > 2 ? std::atoi(arguments[2].c_str()) : 0);
  const auto reply = client.value()->call(1, flags, {&command, 1}, 10 * annulus::kSecond);
  if (!reply) return fail(reply.error());
  const std::size_t count =
      reply->bytes.empty() ? 0 : std::to_integer<std::size_t>(reply->bytes[0]);
  std::printf("%s %zu\n", to_string(reply->status), count);
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  return annulus::main(argc, argv,
                       {{"fragile",
                         [](const annulus::ServiceSetup& setup) {
                           return std::make_unique<annulus::FragileService>(setup.id);
                         }}},
                       {annulus::command("send", "CONFIG COMMAND [FLAGS]", send),
                        annulus::command("share-port", "CONFIG ADDRESS DEVICE", share_port)});
}
