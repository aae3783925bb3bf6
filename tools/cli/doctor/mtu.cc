#include "tools/cli/doctor/mtu.h"

#include <algorithm>
#include <bit>

#include "dataplane/frame.h"
#include "dataplane/hosts/resolver.h"
#include "dataplane/udp/udp_socket.h"
#include "node/assembly/host_lookup.h"
#include "node/assembly/transports.h"
#include "tools/cli/doctor/mtu_trial.h"

namespace annulus::doctor {
namespace {

constexpr std::uint16_t kMtuTrialPort = 4'198;
constexpr std::uint32_t kJumboMtu = 9'000;

Result<dataplane::Endpoint> mtu_trial_endpoint(const tools::Server& server) {
  return dataplane::resolve({server.nodes.front().address.address, kMtuTrialPort});
}

/// Checks what can be known of this machine's side without opening a DPDK port.
Status check_local_mtu(const std::string& device, std::uint32_t address, std::uint32_t mtu) {
  if (device.empty()) {
    const auto socket = dataplane::open_unicast_socket({address, 0}, mtu);
    return socket ? Status{} : socket.error();
  }
  const std::string interface = dataplane::device_argument(device, "iface");
  if (device.starts_with("net_af_")) {
    if (Status carried = dataplane::check_interface(interface, mtu); !carried) return carried;
  }
  return dataplane::check_frame_room(device, mtu);
}

std::uint32_t largest_local_mtu(const std::string& device, std::uint32_t address) {
  std::uint32_t mtu = dataplane::kMtuMin;
  for (std::uint32_t step = std::bit_floor(kJumboMtu); step != 0; step /= 2) {
    if (mtu + step <= kJumboMtu && check_local_mtu(device, address, mtu + step)) mtu += step;
  }
  return mtu;
}

Finding judge_mtu(Finding finding, std::uint32_t configured, std::uint32_t passes) {
  const std::string figure = std::to_string(passes);
  finding.state += ", and " + figure + " passes between all servers";
  if (passes == std::min(configured, kJumboMtu)) return finding;
  const bool is_too_large = passes < configured;
  finding.health = is_too_large ? Health::kBad : Health::kWeak;
  finding.reason = is_too_large ? "the network drops the cluster's largest packets"
                                : "fewer and larger packets take less of the coordinator's time";
  finding.fix = "stop all servers, and set mtu = " + figure +
                " in [cluster], also for the native clients, whose paths must carry it too";
  return finding;
}

Result<Finding> try_mtu(const tools::Config& config, const tools::Server& server,
                        const std::vector<tools::Server>& others, std::uint32_t seconds,
                        Finding finding) {
  tools::resolve_hosts(config.cluster);
  const Result<dataplane::Endpoint> own = mtu_trial_endpoint(server);
  if (!own) return own.error();
  std::vector<dataplane::Endpoint> peers;
  for (const tools::Server& other : others) {
    const Result<dataplane::Endpoint> peer = mtu_trial_endpoint(other);
    if (!peer) return peer.error();
    peers.push_back(*peer);
  }
  const std::string& device = server.nodes.front().device;
  const std::uint32_t local = largest_local_mtu(device, own->address);
  const auto transport = tools::open_trial_transport(config.cluster, server, *own, local);
  if (!transport) return transport.error();
  MtuTrial trial(*transport.value(), config.cluster.id, peers);
  const Result<std::uint32_t> passes = trial.run(std::chrono::seconds(seconds));
  if (!passes) {
    return Error{passes.error().message + "; run this on all servers at once, and let UDP port " +
                 std::to_string(kMtuTrialPort) + " through their firewalls"};
  }
  finding = judge_mtu(std::move(finding), config.cluster.mtu, *passes);
  if (*passes == local && local < kJumboMtu) {
    finding.state += "; this machine's own interface or device allows no more";
  }
  return finding;
}

}  // namespace

std::optional<Finding> advise_on_mtu(const tools::Config& config, const tools::Server& server,
                                     std::uint32_t trial_seconds) {
  std::vector<tools::Server> others = tools::first_servers_of_machines(config.cluster);
  const auto is_own = [&server](const tools::Server& each) { return each.name == server.name; };
  if (std::erase_if(others, is_own) == 0 || others.empty()) return std::nullopt;
  Finding finding{.subject = server.name + ": MTU",
                  .state = std::to_string(config.cluster.mtu) + " is in use"};
  if (trial_seconds == 0) {
    finding.state += ". To find the largest, run this with --try-mtu 60 on all servers at once";
    return finding;
  }
  const Result<Finding> tried = try_mtu(config, server, others, trial_seconds, finding);
  if (tried) return *tried;
  finding = finding_of(finding.subject, tried.error(), "");
  finding.health = Health::kWeak;
  finding.reason = "the largest MTU is not known";
  return finding;
}

}  // namespace annulus::doctor
