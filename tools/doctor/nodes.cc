// What the nodes of a configuration need of the machine that they run on: check_nodes().
#include <ifaddrs.h>
#include <linux/magic.h>
#include <net/if.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/vfs.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <fstream>

#include "dataplane/dpdk/host_checks.h"
#include "dataplane/udp/udp_socket.h"
#include "node/log_file.h"
#include "tools/config_here.h"
#include "tools/doctor/machine.h"

namespace annulus::doctor {
namespace {

using tools::NodeConfig;
namespace fs = std::filesystem;

/// An error's text is "what is wrong; how to mend it".
Finding finding_of(std::string subject, const Status& status, std::string good) {
  if (status) return {std::move(subject), Health::kGood, std::move(good), "", ""};
  const std::string text = status.error().message;
  const std::size_t cut = text.find("; ");
  return {std::move(subject), Health::kBad, text.substr(0, cut), "the node does not start",
          cut == std::string::npos ? "" : text.substr(cut + 2)};
}

/// The last part of a path that exists.
fs::path existing(fs::path path) {
  std::error_code failure;
  while (!fs::exists(path, failure) && path.has_relative_path()) path = path.parent_path();
  return path;
}

Finding check_disk(const NodeConfig& node) {
  Finding finding{.subject = node.name + ": disk", .state = node.directory};
  const fs::path place = existing(fs::absolute(node.directory));
  struct statfs system {};
  if (statfs(place.c_str(), &system) == 0 && system.f_type == TMPFS_MAGIC) {
    finding.health = Health::kWeak;
    finding.state += " is in memory (tmpfs)";
    finding.reason = "the log does not survive a restart of the machine";
    finding.fix = "name a directory on a disk";
  }
  std::error_code failure;
  const std::uint64_t wanted = std::uint64_t{node.log_mb} << 20;
  const std::uint64_t free = fs::space(place, failure).available;
  if (failure || fs::exists(tools::log_path(node), failure) || free >= wanted) return finding;
  finding.health = Health::kBad;
  finding.state += ": " + std::to_string(free >> 20) + " MiB are free";
  finding.reason = "the log takes " + std::to_string(node.log_mb) + " MiB at start";
  finding.fix = "make room, lower log_mb, or name a directory on another disk";
  return finding;
}

/// Physical ports: driver and NUMA node; devices over a kernel interface: that one's state.
Finding check_device(const Machine& machine, const tools::ClusterConfig& cluster,
                     const NodeConfig& node) {
  const std::string subject = node.name + ": device";
  if (dataplane::is_pci_device(node.device)) {
    const std::string address = dataplane::device_name(dataplane::canonical_device(node.device));
    std::string numa;
    std::ifstream(machine.sys + "/bus/pci/devices/" + address + "/numa_node") >> numa;
    return finding_of(subject, dataplane::check_pci_device(machine.sys, node.device),
                      address + (numa.empty() || numa == "-1" ? "" : " at NUMA node " + numa));
  }
  const std::string interface = dataplane::device_argument(node.device, "iface");
  if (interface.empty()) return {subject, Health::kGood, node.device, "", ""};
  Finding finding =
      finding_of(subject, dataplane::check_interface(interface, cluster.mtu), interface + " is up");
  std::string carrier;
  std::ifstream(machine.sys + "/class/net/" + interface + "/carrier") >> carrier;
  if (finding.health != Health::kGood || carrier == "1") return finding;
  return {subject, Health::kBad, interface + " has no link", "nothing can be sent or received",
          "look at the cable, and at the port of the switch"};
}

/// Whose datagrams come to the group; 0 if none do for many times as long as an idle coordinator is
/// silent. One of another host rather than one of this.
std::uint32_t heard_in(const dataplane::Endpoint& group, std::uint32_t own) {
  using Clock = std::chrono::steady_clock;
  constexpr std::chrono::milliseconds kListen{500};
  const auto socket = dataplane::open_group_socket(group, {own, 0});
  if (!socket) return 0;
  std::uint32_t heard = 0;
  const Clock::time_point until = Clock::now() + kListen;
  while ((heard == 0 || heard == own) && Clock::now() < until) {
    pollfd ready{socket->get(), POLLIN, 0};
    poll(&ready, 1, kListen.count() / 10);
    sockaddr_in from{};
    socklen_t bytes = sizeof from;
    char byte = 0;
    if (recvfrom(socket->get(), &byte, 1, 0, reinterpret_cast<sockaddr*>(&from), &bytes) < 0) {
      continue;
    }
    heard = ntohl(from.sin_addr.s_addr);
  }
  return heard;
}

/// Whether what other hosts send to the group arrives. Who coordinates sends there all the time.
void listen_for_others(const NodeConfig& node, const tools::ClusterConfig& cluster,
                       Finding& finding) {
  const std::uint32_t own = node.address.address;
  if (std::none_of(cluster.nodes.begin(), cluster.nodes.end(),
                   [&](const NodeConfig& other) { return other.address.address != own; })) {
    return;
  }
  const std::uint32_t heard = heard_in(cluster.group, own);
  if (heard != 0) {
    const std::string host = dataplane::to_string(dataplane::Endpoint{heard, 0});
    finding.state += ", heard from " + host.substr(0, host.rfind(':'));
    return;
  }
  finding.health = Health::kWeak;
  finding.state += ", nobody heard";
  finding.reason = "a coordinator would be: none runs, or the network keeps multicast back";
  finding.fix =
      "once `annulus cluster status` names a coordinator, ask again; if it is still not heard, see "
      "to the switch (IGMP snooping needs a querier), or set dissemination = \"fanout\"";
}

/// By the interface that has the node's address; that of loopback works without saying so.
Finding check_multicast(const NodeConfig& node, const tools::ClusterConfig& cluster) {
  const dataplane::Endpoint& group = cluster.group;
  Finding finding{.subject = node.name + ": multicast", .state = dataplane::to_string(group)};
  ifaddrs* all = nullptr;
  if (getifaddrs(&all) != 0) return finding;
  for (const ifaddrs* one = all; one != nullptr; one = one->ifa_next) {
    if (one->ifa_addr == nullptr || one->ifa_addr->sa_family != AF_INET) continue;
    const auto* address = reinterpret_cast<const sockaddr_in*>(one->ifa_addr);
    if (ntohl(address->sin_addr.s_addr) != node.address.address) continue;
    finding.state += std::string(" through ") + one->ifa_name;
    if ((one->ifa_flags & (IFF_MULTICAST | IFF_LOOPBACK)) != 0) continue;
    finding.health = Health::kBad;
    finding.reason = "that interface carries no multicast";
    finding.fix = std::string("ip link set ") + one->ifa_name +
                  " multicast on, or dissemination = \"fanout\" in [cluster]";
  }
  freeifaddrs(all);
  if (finding.health == Health::kGood) listen_for_others(node, cluster, finding);
  return finding;
}

}  // namespace

std::vector<Finding> check_nodes(const Machine& machine, const tools::Config& config,
                                 const std::string& name) {
  std::vector<Finding> findings;
  for (const std::string& fault : tools::faults_here(config, name)) {
    findings.push_back(finding_of("configuration", Error{fault}, ""));
  }
  const tools::ClusterConfig& cluster = config.cluster;
  const bool dpdk = cluster.transport == tools::TransportKind::kDpdk;
  for (const NodeConfig* node : tools::nodes_here(config, name)) {
    if (dpdk) findings.push_back(check_device(machine, cluster, *node));
    if (!dpdk && cluster.group.port != 0) {
      findings.push_back(check_multicast(*node, cluster));
    }
    if (!node->directory.empty()) findings.push_back(check_disk(*node));
  }
  return findings;
}

}  // namespace annulus::doctor
