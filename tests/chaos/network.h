// Reaches the servers' Redis ports, and breaks the links between the servers. Over memif the hub
// does that. Over veth, server K runs in the namespace PREFIX-K of tests/cluster/netns.sh, and the
// kernel's bridge does it. The loopback interface is never disturbed.
#pragma once

#include "tests/chaos/options.h"
#include "tests/chaos/plan.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::chaos {

class Network {
 public:
  explicit Network(const RunOptions& options) : options_(options) {}

  std::uint16_t first_port() const { return ports_.first(); }
  Result<tools::RedisLink> connect(std::uint32_t server) const;
  /// The words that start a program in the server's namespace.
  std::vector<std::string> command_prefix(std::uint32_t server) const;

  /// `kind` is that of the fault or of its noise.
  Status disturb(FaultKind kind, const Fault& fault) const;
  Status heal(const Fault& fault) const;

 private:
  std::string namespace_path(std::uint32_t server) const;
  Status tell_hub(const std::vector<std::string>& commands) const;
  Status set_bridge_port(const Fault& fault, bool works) const;

  const RunOptions& options_;
  const tools::ReservedPorts ports_{kServers};
};

}  // namespace annulus::chaos
