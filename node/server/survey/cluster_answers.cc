#include "node/server/survey/cluster_answers.h"

#include <poll.h>

#include <algorithm>
#include <cstdio>
#include <future>
#include <mutex>

#include "node/assembly/host_lookup.h"
#include "node/assembly/transports.h"
#include "node/config/secret_file.h"
#include "node/server/status/status_json.h"
#include "node/server/survey/survey.h"
#include "node/server/telemetry/frame_tunnel.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kSurveySocketBuffers = 512;

/// What a node of this machine tells on its socket.
struct LocalAnswer {
  NodeStatus status;
  std::optional<MemberList> members;
  std::optional<std::vector<RefusedPeer>> peers;
};

LocalAnswer ask_here(const std::string& socket, const NodeConfig& node,
                     std::chrono::milliseconds patience) {
  LocalAnswer answer;
  const auto ask = [&](const char* what) {
    const auto text = fetch_telemetry(socket, what, patience);
    return text ? *text : "";
  };
  const auto status = read_status<NodeStatus>(ask("/status"));
  // Sockets of another cluster may lie there, too.
  if (!status || status->address != dataplane::to_string(node.address)) return answer;
  answer.status = *status;
  if (node.kind == NodeKind::kAcceptor) answer.members = read_status<MemberList>(ask("/members"));
  answer.peers = read_status<std::vector<RefusedPeer>>(ask("/peers"));
  return answer;
}

/// Commands ask in rounds, so this warns only once.
void warn_of_unreadable_secret(const ClusterConfig& cluster) {
  if (cluster.secret_file.empty()) return;
  const auto keyring = read_secret_file(cluster.secret_file);
  if (keyring) return;
  static std::once_flag warned;
  std::call_once(warned, [&] {
    std::fprintf(stderr, "warning: no node can be asked over the network: %s\n",
                 keyring.error().message.c_str());
  });
}

void survey_over(std::unique_ptr<dataplane::Transport> links, const ClusterConfig& cluster,
                 std::chrono::milliseconds patience, ClusterAnswers& answers) {
  Surveyor surveyor(cluster, std::move(links));
  Survey survey{std::move(answers.nodes), Survey::Clock::now() + patience};
  if (answers.probed) survey.probe.emplace();
  for (surveyor.poll(survey); !survey.finished(); surveyor.poll(survey)) {
    pollfd waiting{surveyor.wait_descriptor(), POLLIN, 0};
    poll(&waiting, 1, 5);
  }
  answers.nodes = std::move(survey.nodes);
  if (survey.members) answers.members = MemberList::of(*survey.members);
}

/// Returns false if no node answers.
bool ask_by_kernel(const Config& config, std::chrono::milliseconds patience,
                   ClusterAnswers& answers) {
  if (!on_network(config.cluster)) return false;
  const auto from = address_towards_cluster(config.cluster);
  if (!from) return false;
  auto transport = open_tool_socket(config.cluster, *from, kSurveySocketBuffers);
  if (!transport) return false;
  survey_over(
      std::make_unique<dataplane::LinkTransport>(std::move(transport).value(), tool_link_options()),
      config.cluster, patience, answers);
  // A default route takes the questions even if it does not lead to the cluster.
  return std::ranges::any_of(answers.nodes, [](const NodeAnswer& node) {
    return node.has_status() || !node.refusal.empty();
  });
}

/// Returns false if no server of this machine can ask over its DPDK port.
bool ask_by_server(const Config& config, const std::vector<std::shared_future<LocalAnswer>>& here,
                   std::chrono::milliseconds patience, ClusterAnswers& answers) {
  if (config.cluster.transport != TransportKind::kDpdk) return false;
  std::vector<NodeConfig> nodes = config.cluster.nodes;
  nodes.append_range(config.cluster.standbys);
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const std::string socket = telemetry_path(config.process.runtime, nodes[i].name);
    const LocalAnswer own = i < here.size() ? here[i].get() : ask_here(socket, nodes[i], patience);
    if (own.status.name.empty()) continue;
    auto tunnel = open_tunnel(config.cluster, socket, kTunnelPath, kSurveyTunnelQuery);
    if (!tunnel) continue;
    survey_over(std::move(tunnel).value(), config.cluster, patience, answers);
    return true;
  }
  return false;
}

}  // namespace

bool on_network(const ClusterConfig& cluster) {
  return std::any_of(cluster.nodes.begin(), cluster.nodes.end(), [&](const NodeConfig& node) {
    return cluster.transport == TransportKind::kUdp ||
           (node.device.rfind("net_memif", 0) != 0 && node.device.rfind("net_ring", 0) != 0);
  });
}

bool may_vote(const NodeAnswer& node) {
  if (node.kind != NodeKind::kAcceptor) return false;
  if (node.has_status()) return node.told.membership.standing != NodeState::kJoining;
  return !node.refusal.empty() && !node.refusal.contains("belongs to cluster");
}

Status expect_no_refusing_acceptor(const ClusterAnswers& answers) {
  for (const NodeAnswer& node : answers.nodes) {
    if (!may_vote(node) || node.has_status() || node.is_starting()) continue;
    return Error{node.display_name() + " is running, and may be part of a majority: it " +
                 node.refusal + ". Correct that on this machine, or stop it"};
  }
  return {};
}

bool may_have_majority(const ClusterAnswers& answers) {
  const auto acceptors =
      answers.members ? std::ssize(answers.members->acceptors)
                      : std::ranges::count(answers.nodes, NodeKind::kAcceptor, &NodeAnswer::kind);
  return 2 * std::ranges::count_if(answers.nodes, may_vote) > acceptors ||
         !expect_no_refusing_acceptor(answers);
}

void name_hosts(MemberList& members) {
  for (ListedMember& each : members.acceptors) each.address = with_host_name(each.address);
  for (ListedMember& each : members.replicas) each.address = with_host_name(each.address);
}

ClusterAnswers ask_cluster(const Config& config, std::chrono::milliseconds patience,
                           Probing probing) {
  ClusterAnswers answers;
  answers.probed = probing == Probing::kOn;
  std::vector<std::shared_future<LocalAnswer>> here;
  for (const NodeConfig& node : config.cluster.nodes) {
    answers.nodes.push_back({node.name, node.kind, dataplane::to_string(node.address)});
    // At the limit of threads, the nodes are asked one after another.
    here.emplace_back(std::async(std::launch::async | std::launch::deferred, ask_here,
                                 telemetry_path(config.process.runtime, node.name), std::cref(node),
                                 patience));
  }
  answers.network_reached =
      ask_by_server(config, here, patience, answers) || ask_by_kernel(config, patience, answers);
  if (!answers.network_reached) warn_of_unreadable_secret(config.cluster);
  for (std::size_t i = 0; i < here.size(); ++i) {
    NodeAnswer& node = answers.nodes[i];
    const LocalAnswer& answer = here[i].get();
    if (!node.has_status()) node.told = answer.status;
    if (node.has_status()) node.refusal.clear();
    if (answer.peers && !answer.peers->empty()) answers.refusals[node.name] = *answer.peers;
    if (!answer.members) continue;
    answers.local_members[node.name] = *answer.members;
    if (!answers.members || answers.members->epoch < answer.members->epoch) {
      answers.members = answer.members;
    }
  }
  for (NodeAnswer& node : answers.nodes) node.address = with_host_name(node.address);
  if (answers.members) name_hosts(*answers.members);
  for (auto& entry : answers.local_members) name_hosts(entry.second);
  return answers;
}

}  // namespace annulus::tools
