#include "tools/cluster_answers.h"

#include <poll.h>

#include <algorithm>
#include <future>
#include <optional>

#include "consensus/greeter.h"
#include "consensus/membership.h"
#include "dataplane/udp/udp_transport.h"
#include "node/remote_cluster.h"
#include "tools/members_answer.h"
#include "tools/telemetry.h"

namespace annulus::tools {
namespace {

using Clock = std::chrono::steady_clock;
using consensus::Heard;
using consensus::MessageType;
using dataplane::Endpoint;
using nlohmann::json;

constexpr std::chrono::milliseconds kAskAgain{100};
constexpr std::uint32_t kBuffers = 512;

/// Whether the kernel of this machine has a way to the nodes: DPDK's ports answer it as any host
/// does, but for those that join processes only.
bool on_network(const ClusterConfig& cluster) {
  return std::any_of(cluster.nodes.begin(), cluster.nodes.end(), [&](const NodeConfig& node) {
    return cluster.transport == TransportKind::kUdp ||
           (node.device.rfind("net_memif", 0) != 0 && node.device.rfind("net_ring", 0) != 0);
  });
}

/// One thread.
class NetworkQuestion {
 public:
  NetworkQuestion(const Config& config, std::unique_ptr<dataplane::Transport> transport,
                  ClusterAnswers& answers)
      : founders_(ring_configuration(config.cluster)),
        cluster_(config.cluster.id),
        transport_(std::move(transport)),
        port_(*transport_,
              {.cluster = cluster_,
               .epoch = static_cast<std::uint64_t>(Clock::now().time_since_epoch().count()),
               .greeter = &greeter_},
              founders_, config.cluster.limits.value_bytes),
        answers_(answers) {}

  void ask_until(Clock::time_point end) {
    Clock::time_point again;
    while (Clock::now() < end && !complete()) {
      if (Clock::now() >= again) {
        for (const NodeAnswer& node : answers_.nodes) ask(node);
        again = Clock::now() + kAskAgain;
      }
      pollfd waiting{transport_->wait_descriptor(), POLLIN, 0};
      poll(&waiting, 1, 5);
      const std::span<consensus::Received> burst = port_.receive(clock_.now());
      for (const consensus::Received& in : burst) {
        if (in.type == MessageType::kConfiguration) take(in);
      }
      consensus::Port::release(burst);
      for (Heard heard; greeter_.next(heard);) take(heard);
    }
    if (newest_) answers_.members = to_json(*newest_);
  }

 private:
  bool complete() const {
    return newest_ && std::all_of(answers_.nodes.begin(), answers_.nodes.end(),
                                  [](const NodeAnswer& each) { return !each.told.is_null(); });
  }
  void ask(const NodeAnswer& node) {
    const auto to = dataplane::parse_endpoint(node.address);
    if (!to) return;
    if (node.told.is_null()) greeter_.ask(*to, port_, clock_.now());
    if (node.kind != to_string(NodeKind::kAcceptor)) return;
    auto& out = effects_.send_now(*to, MessageType::kPull,
                                  sizeof(consensus::Pull) + sizeof(consensus::PullEntry));
    auto& pull = *reinterpret_cast<consensus::Pull*>(out.message());
    pull = {static_cast<std::uint8_t>(consensus::PullKind::kConfiguration), 0, std::uint16_t{1},
            0ull};
    *reinterpret_cast<consensus::PullEntry*>(&pull + 1) = {0ull, 0ull};
    port_.send(clock_.now(), effects_);
  }
  void take(const consensus::Received& in) {
    consensus::Configuration told = consensus::decode(in.frame.message, founders_);
    if (newest_ && newest_->epoch >= told.epoch) return;
    for (const consensus::Member& each : told.acceptors) add(each.endpoint, NodeKind::kAcceptor);
    for (const consensus::LearnerMember& each : told.learners) {
      if (each.id != consensus::kNoNode) add(each.endpoint, NodeKind::kReplica);
    }
    newest_ = std::move(told);
  }
  void take(const Heard& heard) {
    NodeAnswer* const node = find(heard.from);
    if (node == nullptr) return;
    node->refusal = to_string(heard, cluster_);
    if (heard.discord != consensus::Discord::kNone) return;
    const json told = json::parse(heard.text(), nullptr, false);
    if (told.is_object() && told.contains("name")) {
      node->told = told;
    } else {
      node->refusal = "runs, and tells no more: it is being started, or of an older release";
    }
  }
  NodeAnswer* find(const Endpoint& place) {
    const auto node = std::find_if(
        answers_.nodes.begin(), answers_.nodes.end(),
        [&](const NodeAnswer& each) { return each.address == dataplane::to_string(place); });
    return node == answers_.nodes.end() ? nullptr : &*node;
  }
  void add(const Endpoint& place, NodeKind kind) {
    if (find(place) != nullptr) return;
    answers_.nodes.push_back({"-", to_string(kind), dataplane::to_string(place), {}, {}});
  }

  const consensus::Configuration founders_;
  const std::uint64_t cluster_;
  std::unique_ptr<dataplane::Transport> transport_;
  consensus::Greeter greeter_;
  consensus::Port port_;
  consensus::Effects effects_;
  dataplane::TscClock clock_;
  ClusterAnswers& answers_;
  std::optional<consensus::Configuration> newest_;
};

/// What a node of this machine tells on its socket.
struct LocalAnswer {
  json status;
  json members;
  json peers;
};

LocalAnswer ask_here(const std::string& socket, const NodeConfig& node,
                     std::chrono::milliseconds patience) {
  LocalAnswer answer;
  const auto ask = [&](const char* what) {
    const auto text = fetch_telemetry(socket, what, patience);
    return text ? json::parse(*text, nullptr, false) : json();
  };
  const json status = ask("/status");
  // Sockets of another cluster may lie there, too.
  if (!status.is_object() || status.value("address", "") != dataplane::to_string(node.address)) {
    return answer;
  }
  answer.status = status;
  if (node.kind == NodeKind::kAcceptor) answer.members = ask("/members");
  answer.peers = ask("/peers");
  return answer;
}

void ask_network(const Config& config, ClusterAnswers& answers, Clock::time_point end) {
  const auto from = address_towards(config.cluster.nodes.front().address);
  if (!from) return;
  auto transport = dataplane::UdpTransport::open({.local = *from, .receive_buffers = kBuffers});
  if (!transport) return;
  NetworkQuestion(config, std::move(transport).value(), answers).ask_until(end);
}

}  // namespace

ClusterAnswers ask_cluster(const Config& config, std::chrono::milliseconds patience) {
  const Clock::time_point end = Clock::now() + patience;
  ClusterAnswers answers;
  std::vector<std::future<LocalAnswer>> here;
  for (const NodeConfig& node : config.cluster.nodes) {
    answers.nodes.push_back(
        {node.name, to_string(node.kind), dataplane::to_string(node.address), {}, {}});
    here.push_back(std::async(std::launch::async, ask_here,
                              telemetry_path(config.process.runtime, node.name), std::cref(node),
                              patience));
  }
  if (on_network(config.cluster)) ask_network(config, answers, end);
  for (std::size_t i = 0; i < here.size(); ++i) {
    NodeAnswer& node = answers.nodes[i];
    const LocalAnswer answer = here[i].get();
    if (node.told.is_null()) node.told = answer.status;
    if (!node.told.is_null()) node.refusal.clear();
    if (answer.peers.is_array() && !answer.peers.empty()) {
      answers.refusals[node.name] = answer.peers;
    }
    if (!answer.members.is_object()) continue;
    answers.by_node[node.name] = answer.members;
    if (answers.members.is_null() || answers.members["epoch"] < answer.members["epoch"]) {
      answers.members = answer.members;
    }
  }
  return answers;
}

}  // namespace annulus::tools
