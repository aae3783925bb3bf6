#include "node/server/predecessor.h"

#include <sys/socket.h>
#include <sys/un.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <thread>

#include "dataplane/hash.h"
#include "node/server/process/sockets.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {
namespace {

/// Returns whether `taken` has become false within five seconds.
bool wait_while(const std::function<bool()>& taken, const std::string& name, const char* what) {
  constexpr int kTries = 250;
  constexpr std::chrono::milliseconds kBetween{20};
  if (!taken()) return true;
  std::printf("%s: waits for the process that has its %s to end\n", name.c_str(), what);
  std::fflush(stdout);
  for (int i = 0; i < kTries; ++i) {
    std::this_thread::sleep_for(kBetween);
    if (!taken()) return true;
  }
  return false;
}

}  // namespace

void await_predecessor(const Config& config, const Server& server) {
  const bool udp = config.cluster.transport == TransportKind::kUdp;
  const auto runs = [&](const NodeConfig& node) {
    return (udp && port_taken(node.address)) ||
           telemetry_served(telemetry_path(config.process.runtime, node.name));
  };
  wait_while([&] { return std::ranges::any_of(server.nodes, runs); }, server.name, "port or name");
}

Result<dataplane::Descriptor> claim_device(const Config& config, const Server& server) {
  if (config.cluster.transport != TransportKind::kDpdk) return dataplane::Descriptor();
  const NodeConfig& node = server.nodes.front();
  // The kernel frees the name of an abstract socket however its process ends.
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "annulus-device-%08x-%016llx",
                node.address.address,
                static_cast<unsigned long long>(
                    dataplane::hash_bytes(std::as_bytes(std::span(node.device)))));
  dataplane::Descriptor claim(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  const auto taken = [&] { return !bind_to(claim, address) && errno == EADDRINUSE; };
  if (wait_while(taken, server.name, "device")) return claim;
  return Error{server.name + ": another process already drives device '" + node.device +
               "' with this IP address; stop it, and run all nodes of the device in one process: "
               "give --name their server, or their names separated by commas"};
}

}  // namespace annulus::tools
