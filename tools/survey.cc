#include "tools/survey.h"

#include <algorithm>

#include "consensus/membership.h"
#include "dataplane/random_epoch.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kAskAgain{100};
/// Bursts that one poll receives: more than the answers of the largest cluster take.
constexpr int kBurstsPerPoll = 16;
/// Only acceptors have links to a surveyor, and a cluster has far fewer.
constexpr std::uint32_t kSurveyPeersMax = 128;

NodeAnswer* node_at(Survey& survey, const dataplane::Endpoint& place) {
  const auto node =
      std::ranges::find(survey.nodes, dataplane::to_string(place), &NodeAnswer::address);
  return node == survey.nodes.end() ? nullptr : &*node;
}

void note_members(Survey& survey, const consensus::Configuration& told) {
  if (survey.members && survey.members->epoch >= told.epoch) return;
  const auto add = [&](const dataplane::Endpoint& place, NodeKind kind) {
    if (node_at(survey, place) != nullptr) return;
    survey.nodes.push_back({"-", to_string(kind), dataplane::to_string(place), {}, {}});
  };
  for (const consensus::Member& each : told.acceptors) add(each.endpoint, NodeKind::kAcceptor);
  for (const consensus::LearnerMember& each : told.learners) {
    if (each.id != consensus::kNoNode) add(each.endpoint, NodeKind::kReplica);
  }
  survey.members = told;
}

void note_answer(Survey& survey, const consensus::Heard& heard, std::uint64_t cluster) {
  NodeAnswer* const node = node_at(survey, heard.from);
  if (node == nullptr) return;
  node->refusal = to_string(heard, cluster);
  if (heard.discord != consensus::Discord::kNone) return;
  const nlohmann::json told = nlohmann::json::parse(heard.text(), nullptr, false);
  if (told.is_object() && told.contains("name")) {
    node->told = told;
  } else {
    node->refusal = "runs, and tells no more: it is being started, or of an older release";
  }
}

}  // namespace

bool Survey::finished() const {
  const auto answered = [](const NodeAnswer& node) { return !node.told.is_null(); };
  return Clock::now() >= deadline || (members && std::ranges::all_of(nodes, answered));
}

Surveyor::Surveyor(const ClusterConfig& cluster, dataplane::Transport& device)
    : founders_(ring_configuration(cluster)),
      cluster_(cluster.id),
      links_(device, {.incarnation = dataplane::random_epoch(),
                      .reassembly_buffers = kSurveyPeersMax,
                      .peers_max = kSurveyPeersMax}),
      port_(links_, {.cluster = cluster_, .epoch = dataplane::random_epoch(), .greeter = &greeter_},
            founders_, cluster.limits.value_bytes) {}

void Surveyor::poll(std::span<Survey* const> surveys) {
  for (int i = 0; i < kBurstsPerPoll; ++i) receive(surveys);
  const Survey::Clock::time_point now = Survey::Clock::now();
  for (Survey* const survey : surveys) {
    if (now < survey->ask_again_at || survey->finished()) continue;
    survey->ask_again_at = now + kAskAgain;
    for (const NodeAnswer& node : survey->nodes) ask(node);
  }
  links_.flush(clock_.now());
}

void Surveyor::receive(std::span<Survey* const> surveys) {
  const std::span<consensus::Received> burst = port_.receive(clock_.now());
  for (const consensus::Received& in : burst) {
    if (in.type != consensus::MessageType::kConfiguration) continue;
    const consensus::Configuration told = consensus::decode(in.frame.message, founders_);
    for (Survey* const survey : surveys) note_members(*survey, told);
  }
  consensus::Port::release(burst);
  for (consensus::Heard heard; greeter_.next(heard);) {
    for (Survey* const survey : surveys) note_answer(*survey, heard, cluster_);
  }
}

void Surveyor::ask(const NodeAnswer& node) {
  const auto to = dataplane::parse_endpoint(node.address);
  if (!to) return;
  if (node.told.is_null()) greeter_.ask(*to, port_, clock_.now());
  if (node.kind != to_string(NodeKind::kAcceptor)) return;
  auto& out = effects_.send_now(*to, consensus::MessageType::kPull,
                                sizeof(consensus::Pull) + sizeof(consensus::PullEntry));
  auto& pull = *reinterpret_cast<consensus::Pull*>(out.message());
  pull = {static_cast<std::uint8_t>(consensus::PullKind::kConfiguration), 0, std::uint16_t{1},
          0ull};
  *reinterpret_cast<consensus::PullEntry*>(&pull + 1) = {0ull, 0ull};
  port_.send(clock_.now(), effects_);
}

}  // namespace annulus::tools
