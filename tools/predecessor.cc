#include "tools/predecessor.h"

#include <chrono>
#include <cstdio>
#include <thread>

#include "tools/dev_directory.h"
#include "tools/telemetry.h"

namespace annulus::tools {

void await_predecessor(const Config& config, const NodeConfig& node) {
  constexpr int kTries = 250;
  constexpr std::chrono::milliseconds kBetween{20};
  const std::string path = telemetry_path(config.process.runtime, node.name);
  const bool udp = config.cluster.transport == TransportKind::kUdp;
  const auto runs = [&] { return (udp && port_taken(node.address)) || telemetry_served(path); };
  if (!runs()) return;
  std::printf("%s: waits for the process that has its port or name to end\n", node.name.c_str());
  std::fflush(stdout);
  for (int i = 0; i < kTries && runs(); ++i) std::this_thread::sleep_for(kBetween);
}

}  // namespace annulus::tools
