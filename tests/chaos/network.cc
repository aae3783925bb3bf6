#include "tests/chaos/network.h"

#include <fcntl.h>
#include <sched.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/cli/hub/hub_control.h"

namespace annulus::chaos {

Result<tools::RedisLink> Network::connect(std::uint32_t server) const {
  const dataplane::Endpoint port{dataplane::kLoopback,
                                 static_cast<std::uint16_t>(first_port() + server)};
  if (options_.transport != "veth") return tools::RedisLink::connect(port);
  // A socket stays in the namespace in which it was created.
  const std::string path = namespace_path(server);
  const dataplane::Descriptor own(open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC));
  const dataplane::Descriptor other(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (setns(other.get(), CLONE_NEWNET) != 0) return Error{path + ": cannot enter this namespace"};
  auto link = tools::RedisLink::connect(port);
  CHECK(setns(own.get(), CLONE_NEWNET) == 0);
  return link;
}

std::vector<std::string> Network::command_prefix(std::uint32_t server) const {
  if (options_.transport != "veth") return {};
  // `ip netns exec` would copy the mounts, and so keep those of other servers' files alive.
  return {"nsenter", "--net=" + namespace_path(server)};
}

std::string Network::namespace_path(std::uint32_t server) const {
  return "/run/netns/" + options_.namespaces + "-" + std::to_string(server + 1);
}

Status Network::disturb(FaultKind kind, const Fault& fault) const {
  if (options_.transport == "veth") return set_bridge_port(fault, false);
  const auto port = [&](int index) { return " " + std::to_string(fault.servers[index] + 1); };
  const auto cut = [&](int from, int to) { return "cut" + port(from) + port(to); };
  const std::string probability = std::to_string(0.005 + 0.1 * fault.strength);
  switch (kind) {
    case FaultKind::kIsolate:
      return tell_hub({"isolate" + port(0)});
    case FaultKind::kDeaf:
      return tell_hub({cut(1, 0), cut(2, 0)});
    case FaultKind::kMute:
      return tell_hub({cut(0, 1), cut(0, 2)});
    case FaultKind::kOneWay:
      return tell_hub({cut(0, 1)});
    case FaultKind::kLoss:
      return tell_hub({"loss " + probability});
    case FaultKind::kDelay:
      return tell_hub({"delay " + std::to_string(static_cast<int>(2'000 * fault.strength)) + " " +
                       std::to_string(static_cast<int>(5'000 * fault.strength))});
    case FaultKind::kReorder:
      return tell_hub({"reorder " + probability + " 500"});
    default:
      CHECK(kind == FaultKind::kDuplicate);
      return tell_hub({"duplicate " + probability});
  }
}

Status Network::heal(const Fault& fault) const {
  if (options_.transport == "udp") return {};
  return options_.transport == "veth" ? set_bridge_port(fault, true) : tell_hub({"clear"});
}

Status Network::tell_hub(const std::vector<std::string>& commands) const {
  for (const std::string& command : commands) {
    // The hub hangs up on a client that is descheduled before it sends. Commands are idempotent.
    for (int attempt = 1;; ++attempt) {
      const auto reply = tools::tell_hub(options_.directory + "/hub", command);
      if (reply) break;
      if (attempt == 5) return reply.error();
    }
  }
  return {};
}

Status Network::set_bridge_port(const Fault& fault, bool works) const {
  const std::string bridge = options_.namespaces + "-bridge";
  const std::string port = "port" + std::to_string(fault.servers[0] + 1);
  std::vector<const char*> words = {"ip", "-n", bridge.c_str(), "link", "set", "dev", port.c_str()};
  if (fault.type->kind == FaultKind::kNoMulticast) {
    words.insert(words.end(), {"type", "bridge_slave", "mcast_flood", works ? "on" : "off"});
  } else {
    words.push_back(works ? "up" : "down");
  }
  words.push_back(nullptr);
  pid_t child = 0;
  int status = 0;
  if (posix_spawnp(&child, "ip", nullptr, nullptr, const_cast<char**>(words.data()), environ) ==
          0 &&
      waitpid(child, &status, 0) == child && status == 0) {
    return {};
  }
  return Error{bridge + ": cannot change " + port + "; that needs root, iproute2 and netns.sh"};
}

}  // namespace annulus::chaos
