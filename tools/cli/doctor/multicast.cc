#include "tools/cli/doctor/multicast.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <optional>

#include "consensus/wire/version_handshake.h"
#include "dataplane/hosts/resolver.h"
#include "dataplane/udp/udp_socket.h"
#include "node/assembly/host_lookup.h"
#include "node/assembly/transports.h"
#include "tools/cli/doctor/multicast_trial.h"

namespace annulus::doctor {
namespace {

using Clock = std::chrono::steady_clock;
using dataplane::Endpoint;
using NodeList = std::vector<const tools::NodeConfig*>;

constexpr const char* kSwitchAdvice =
    "let the switch and the firewalls pass the group (IGMP snooping needs a querier), or set "
    "dissemination = \"fanout\" in [cluster]";

/// Returns 0 if the node's host name does not resolve.
std::uint32_t ipv4_of(const tools::NodeConfig& node) {
  const Result<Endpoint> resolved = dataplane::resolve(node.address);
  return resolved ? resolved->address : 0;
}

/// An interface of the kernel.
struct Interface {
  std::string name;
  std::uint32_t address = 0;
  bool multicast = false;
  std::uint32_t netmask = 0;
};

/// Over UDP, the interface that has `address`. Over DPDK the kernel does not have that address, and
/// any interface on its subnet will do: multicast does not get there through a router.
std::optional<Interface> interface_for(std::uint32_t address, bool dpdk) {
  const auto ipv4 = [](const sockaddr* generic) {
    return ntohl(reinterpret_cast<const sockaddr_in*>(generic)->sin_addr.s_addr);
  };
  ifaddrs* all = nullptr;
  if (getifaddrs(&all) != 0) return std::nullopt;
  std::optional<Interface> found;
  for (const ifaddrs* one = all; one != nullptr && !found; one = one->ifa_next) {
    if (one->ifa_addr == nullptr || one->ifa_addr->sa_family != AF_INET) continue;
    const bool loopback = (one->ifa_flags & IFF_LOOPBACK) != 0;
    const std::uint32_t mask = dpdk || loopback ? ipv4(one->ifa_netmask) : ~0U;
    if (((ipv4(one->ifa_addr) ^ address) & mask) != 0) continue;
    found = {one->ifa_name, dpdk ? ipv4(one->ifa_addr) : address,
             loopback || (one->ifa_flags & IFF_MULTICAST) != 0, ipv4(one->ifa_netmask)};
  }
  freeifaddrs(all);
  return found;
}

/// The address of another host that sends to the group; 0 if none does for many times as long as an
/// idle coordinator is silent.
std::uint32_t other_host_heard(const Endpoint& group, std::uint32_t own) {
  constexpr std::chrono::milliseconds kListen{500};
  const auto socket = dataplane::open_group_socket(group, {own, 0});
  if (!socket) return 0;
  const Clock::time_point until = Clock::now() + kListen;
  while (Clock::now() < until) {
    pollfd ready{socket->get(), POLLIN, 0};
    poll(&ready, 1, kListen.count() / 10);
    sockaddr_in from{};
    socklen_t bytes = sizeof from;
    char byte = 0;
    if (recvfrom(socket->get(), &byte, 1, 0, reinterpret_cast<sockaddr*>(&from), &bytes) < 0) {
      continue;
    }
    if (ntohl(from.sin_addr.s_addr) != own) return ntohl(from.sin_addr.s_addr);
  }
  return 0;
}

/// Asks `nodes` how they stand, from a socket at the address `own`: each at its endpoint, or all of
/// them through the group. Returns the answers by endpoint.
std::map<Endpoint, std::string> ask_nodes(const tools::ClusterConfig& cluster, std::uint32_t own,
                                          const NodeList& nodes, bool through_group) {
  constexpr std::chrono::seconds kPatience{1};
  constexpr int kAskAgainMs = 50;
  std::map<Endpoint, std::string> answers;
  const auto transport = tools::open_tool_socket(cluster, {own, 0}, 512);
  if (!transport) return answers;
  const consensus::Configuration initial_members = tools::ring_configuration(cluster);
  const auto epoch = static_cast<std::uint64_t>(Clock::now().time_since_epoch().count());
  consensus::VersionHandshake handshake;
  consensus::Port port(*transport.value(),
                       {.cluster = cluster.id, .epoch = epoch, .handshake = &handshake},
                       initial_members, cluster.limits.value_bytes);
  dataplane::TscClock clock;
  const auto answered = [&](const tools::NodeConfig* node) {
    return answers.contains(node->address);
  };
  const Clock::time_point until = Clock::now() + kPatience;
  while (!std::ranges::all_of(nodes, answered) && Clock::now() < until) {
    if (through_group) handshake.ask(cluster.group, port, clock.now());
    for (const tools::NodeConfig* node : nodes) {
      if (!through_group && !answered(node)) handshake.ask(node->address, port, clock.now());
    }
    transport.value()->flush(clock.now());
    poll(nullptr, 0, kAskAgainMs);
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      consensus::Port::release(port.receive(clock.now()));
      for (consensus::Heard heard; handshake.next(heard);) {
        if (heard.discord == consensus::Discord::kNone) answers[heard.from] = heard.text();
      }
    }
  }
  return answers;
}

/// What the acceptors and replicas of other hosts answer. Proxies do not join the group.
struct GroupProbe {
  std::string reached;      // The names of those that answer through the group.
  std::string cut_off;      // The names of those that answer only when asked directly.
  std::string coordinator;  // Its name, if it is one of them.
};

GroupProbe probe_group(const tools::ClusterConfig& cluster, std::uint32_t own) {
  NodeList nodes;
  for (const tools::NodeConfig& node : cluster.nodes) {
    if (node.kind != tools::NodeKind::kProxy && ipv4_of(node) != own) nodes.push_back(&node);
  }
  const auto direct = ask_nodes(cluster, own, nodes, false);
  std::erase_if(nodes, [&](const auto* node) { return !direct.contains(node->address); });
  const auto by_group = ask_nodes(cluster, own, nodes, true);
  GroupProbe probe;
  for (const tools::NodeConfig* node : nodes) {
    std::string& names = by_group.contains(node->address) ? probe.reached : probe.cut_off;
    names += (names.empty() ? "" : ", ") + node->name;
    nlohmann::json told = nlohmann::json::parse(direct.at(node->address), nullptr, false);
    if (told.is_object() && told["coordinates"] == true) probe.coordinator = node->name;
  }
  return probe;
}

/// Both directions count, because any acceptor may become the coordinator.
Finding judge_group(const tools::ClusterConfig& cluster, std::uint32_t own, Finding finding) {
  const std::uint32_t heard = other_host_heard(cluster.group, own);
  const GroupProbe probe = probe_group(cluster, own);
  if (heard != 0) {
    const std::string host = dataplane::to_string(Endpoint{heard, 0});
    finding.state += ", heard from " + host.substr(0, host.rfind(':'));
  }
  if (!probe.reached.empty()) finding.state += ", reaches " + probe.reached;
  if (!probe.cut_off.empty()) {
    return {finding.subject, Health::kBad, finding.state + ", does not reach " + probe.cut_off,
            "they answer when asked directly, so the network drops the group's datagrams",
            kSwitchAdvice};
  }
  // The coordinator may have been elected after the first half second of listening.
  if (heard == 0 && !probe.coordinator.empty() && other_host_heard(cluster.group, own) == 0) {
    return {finding.subject, Health::kBad,
            finding.state + ", does not hear the coordinator " + probe.coordinator,
            "it sends to the group all the time, so the network drops the group's datagrams",
            kSwitchAdvice};
  }
  if (heard != 0 || !probe.reached.empty()) return finding;
  return {finding.subject, Health::kWeak, finding.state + ", no other host heard",
          "multicast can be tested only while a node runs on another host",
          "run this command again once the other servers have started"};
}

}  // namespace

Finding check_multicast(const tools::ClusterConfig& cluster, const tools::Server& server) {
  tools::resolve_hosts(cluster);
  const std::uint32_t address = ipv4_of(server.nodes.front());
  const bool dpdk = cluster.transport == tools::TransportKind::kDpdk;
  Finding finding{.subject = server.name + ": multicast",
                  .state = dataplane::to_string(cluster.group)};
  const std::optional<Interface> interface = interface_for(address, dpdk);
  if (!interface) {
    return {finding.subject, Health::kWeak, finding.state + ", not tested",
            "this machine's kernel has no address on the cluster's subnet",
            "while the cluster runs, repeat this command on a machine that has one"};
  }
  finding.state += " through " + interface->name;
  if (!interface->multicast) {
    return {finding.subject, dpdk ? Health::kWeak : Health::kBad, finding.state,
            "that interface carries no multicast",
            "ip link set " + interface->name +
                " multicast on, or dissemination = \"fanout\" in [cluster]"};
  }
  const bool one_host = std::ranges::all_of(cluster.nodes, [&](const tools::NodeConfig& node) {
    return ipv4_of(node) == interface->address;
  });
  return one_host ? finding : judge_group(cluster, interface->address, finding);
}

std::optional<Finding> advise_on_multicast(const tools::ClusterConfig& cluster,
                                           const tools::Server& server,
                                           std::uint32_t trial_seconds) {
  const auto report = [&server](const std::string& state) {
    return Finding{.subject = server.name + ": multicast", .state = "not in use; " + state};
  };
  std::vector<tools::Server> machines = tools::first_servers_of_machines(cluster);
  // Proxies do not join the group.
  std::erase_if(machines, [](const tools::Server& each) {
    return each.nodes.front().kind == tools::NodeKind::kProxy;
  });
  if (std::erase_if(machines, [&](const auto& each) { return each.name == server.name; }) == 0 ||
      machines.empty())
    return std::nullopt;
  if (machines.size() == 1 || cluster.dissemination != consensus::Dissemination::kFanout) {
    return report("it would save no bandwidth");
  }
  tools::resolve_hosts(cluster);
  const std::string gain = "the coordinator would send each write once instead of to " +
                           std::to_string(machines.size()) + " machines";
  const std::optional<Interface> interface = interface_for(
      ipv4_of(server.nodes.front()), cluster.transport == tools::TransportKind::kDpdk);
  if (!interface) return report(gain + ", but the kernel has no address on the subnet to try it");
  if (!interface->multicast)
    return report("it would not work, because " + interface->name + " has none");
  MulticastTrial trial{
      cluster.id, interface->address, server.name, {}, std::chrono::seconds(trial_seconds)};
  for (const tools::Server& other : machines) {
    const std::uint32_t address = ipv4_of(other.nodes.front());
    if (address != 0 && ((address ^ interface->address) & interface->netmask) != 0) {
      return report("it would not work, because " + other.name + " is on another subnet");
    }
    trial.others.insert(other.name);
  }
  if (trial_seconds == 0) {
    return report(gain + ". To try it, run this with --try-multicast 60 on all servers at once");
  }
  const auto missing = try_multicast(trial);
  if (!missing) return report("it could not be tried: " + missing.error().message);
  if (!missing->empty()) {
    return report("it does not work with " + *missing->begin() +
                  ", or this command did not run there meanwhile");
  }
  Finding finding = report("it works between all servers");
  finding.health = Health::kWeak;
  finding.reason = gain + ", which helps if its network or its acceptor is the limit";
  finding.fix =
      "stop all servers, and set dissemination = \"multicast\" and group = \"239.10.0.1:4100\" in "
      "[cluster]";
  return finding;
}

}  // namespace annulus::doctor
