#include "node/server/survey/survey.h"

#include <algorithm>

#include "consensus/membership/membership.h"
#include "consensus/wire/read_messages.h"
#include "node/server/status/status_json.h"
#include "node/server/survey/order_probe.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kAskAgain{100};
/// Bursts that one poll receives: more than the answers of the largest cluster take.
constexpr int kBurstsPerPoll = 16;
/// A probe is lost when the coordinator changes, and skipped by a replica that installs a state.
constexpr std::chrono::milliseconds kProbeAgain{300};
/// The link to a silent acceptor keeps every probe.
constexpr std::uint32_t kProbeBuffers = 1'024;

NodeAnswer* node_at(Survey& survey, const dataplane::Endpoint& place) {
  const auto node = std::ranges::find_if(survey.nodes, [&](const NodeAnswer& each) {
    return with_host_name(each.address) == dataplane::to_string(place);
  });
  return node == survey.nodes.end() ? nullptr : &*node;
}

void note_members(Survey& survey, const consensus::Configuration& told) {
  if (survey.members && survey.members->epoch >= told.epoch) return;
  const auto add = [&](const dataplane::Endpoint& place, NodeKind kind) {
    if (node_at(survey, place) != nullptr) return;
    survey.nodes.push_back({"-", kind, dataplane::to_string(place)});
  };
  for (const consensus::Member& each : told.acceptors) add(each.endpoint, NodeKind::kAcceptor);
  for (const consensus::LearnerMember& each : told.learners) {
    if (each.id != consensus::kNoNode) add(each.endpoint, NodeKind::kReplica);
  }
  survey.members = told;
}

void note_answer(Survey& survey, const consensus::Heard& heard, std::uint64_t cluster) {
  NodeAnswer* const node = node_at(survey, heard.from);
  if (node == nullptr || (heard.unverified && node->has_status())) return;
  node->refusal = to_string(heard, cluster);
  if (heard.discord != consensus::Discord::kNone) return;
  if (const auto told = read_status<NodeStatus>(heard.text()); told && !told->name.empty()) {
    node->told = *told;
  } else {
    node->refusal = "runs but reports no status, because it is starting";
  }
}

void note_probe_reply(Survey& survey, const consensus::Received& in) {
  const auto& reply = consensus::message<consensus::Reply>(in.frame);
  if (!survey.probe || reply.value.epoch != survey.probe->epoch) return;
  if (NodeAnswer* const node = node_at(survey, in.from)) node->executed_probe = true;
}

/// Whether a replica that claims to have its state has not executed a probe yet.
bool awaits_probe_reply(const Survey& survey) {
  return std::ranges::any_of(survey.nodes, [](const NodeAnswer& node) {
    return node.told.position && !node.told.recovering && !node.executed_probe;
  });
}

}  // namespace

std::string with_host_name(const std::string& address) {
  const Result<dataplane::Endpoint> endpoint = dataplane::parse_endpoint(address);
  return endpoint ? dataplane::to_string(*endpoint) : address;
}

bool Survey::finished() const {
  const auto answered = [](const NodeAnswer& node) { return node.has_status(); };
  const auto coordinates = [](const NodeAnswer& node) { return node.told.coordinates; };
  const Clock::time_point now = Clock::now();
  const bool probing = probe && now < probe->deadline && awaits_probe_reply(*this);
  if (now < deadline) return !probing && members && std::ranges::all_of(nodes, answered);
  return !probing || std::ranges::none_of(nodes, coordinates);
}

Surveyor::Surveyor(const ClusterConfig& cluster, std::unique_ptr<dataplane::Transport> links)
    : initial_members_(ring_configuration(cluster)),
      cluster_(cluster.id),
      orders_(cluster.mode == Mode::kClientServer ? NodeKind::kReplica : NodeKind::kAcceptor),
      probe_buffers_(kProbeBuffers, kOrderProbeBytes),
      links_(std::move(links)),
      port_(*links_,
            {.cluster = cluster_, .epoch = dataplane::random_epoch(), .handshake = &handshake_},
            initial_members_, cluster.limits.value_bytes) {}

void Surveyor::poll(Survey& survey) {
  for (int i = 0; i < kBurstsPerPoll; ++i) receive(survey);
  const Survey::Clock::time_point now = Survey::Clock::now();
  if (now >= survey.ask_again_at && !survey.finished()) {
    survey.ask_again_at = now + kAskAgain;
    for (const NodeAnswer& node : survey.nodes) ask(node);
    std::optional<SurveyProbe>& probe = survey.probe;
    if (probe && now >= probe->send_at && (probe->sent == 0 || awaits_probe_reply(survey))) {
      probe->send_at = now + kProbeAgain;
      send_probe(*probe, survey.nodes);
    }
  }
  links_->flush(clock_.now());
}

void Surveyor::receive(Survey& survey) {
  const std::span<consensus::Received> burst = port_.receive(clock_.now());
  for (const consensus::Received& in : burst) {
    if (in.type == consensus::MessageType::kReply) note_probe_reply(survey, in);
    if (in.type == consensus::MessageType::kConfiguration) {
      note_members(survey, consensus::decode(in.frame.message, initial_members_));
    }
  }
  consensus::Port::release(burst);
  for (consensus::Heard heard; handshake_.next(heard);) note_answer(survey, heard, cluster_);
}

/// It goes to every acceptor, and only the coordinator takes it.
void Surveyor::send_probe(SurveyProbe& probe, const std::vector<NodeAnswer>& nodes) {
  const OrderProbe value = make_order_probe({consensus::kNoNode, probe.epoch, ++probe.sent},
                                            links_->endpoint(), probe_buffers_);
  if (!value.payload) return;
  for (const NodeAnswer& node : nodes) {
    const auto to = dataplane::parse_endpoint(node.address);
    if (!to || node.kind != orders_) continue;
    effects_.send_now(*to, consensus::MessageType::kSubmit, value.message).payload = value.payload;
    port_.send(clock_.now(), effects_);
  }
}

void Surveyor::ask(const NodeAnswer& node) {
  const auto to = dataplane::parse_endpoint(node.address);
  if (!to) return;
  if (!node.has_status()) handshake_.ask(*to, port_, clock_.now());
  if (node.kind != NodeKind::kAcceptor) return;
  effects_.pull_configuration(*to);
  port_.send(clock_.now(), effects_);
}

}  // namespace annulus::tools
