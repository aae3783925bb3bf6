#include "node/server/survey/survey_relay.h"

#include <algorithm>
#include <charconv>
#include <sstream>

#include "node/server/status/status_json.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kRelayedSurveysMax = 16;
constexpr std::uint32_t kSurveyMsMax = 10'000;

std::optional<NodeKind> node_kind_named(const std::string& name) {
  for (const NodeKind kind : {NodeKind::kAcceptor, NodeKind::kReplica, NodeKind::kProxy}) {
    if (name == to_string(kind)) return kind;
  }
  return std::nullopt;
}

Result<Survey> parse_survey(const std::string& query) {
  Survey survey;
  std::uint32_t patience_ms = 1'000;
  std::istringstream parts(query);
  for (std::string part; std::getline(parts, part, '&');) {
    const std::string key = part.substr(0, part.find('='));
    const std::string value = part.substr(std::min(key.size() + 1, part.size()));
    const char* const end = value.data() + value.size();
    if (key == "ms") {
      const std::from_chars_result read = std::from_chars(value.data(), end, patience_ms);
      if (read.ec == std::errc{} && read.ptr == end && patience_ms <= kSurveyMsMax) continue;
    } else if (part == "probe=1") {
      survey.probe.emplace();
      continue;
    } else if (const auto kind = node_kind_named(key)) {
      if (const auto address = dataplane::parse_endpoint(value); address && !address->multicast()) {
        survey.nodes.push_back({"-", *kind, dataplane::to_string(*address)});
        continue;
      }
    }
    return Error{"'" + part + "' is not understood; write ms=1000 (at most " +
                 std::to_string(kSurveyMsMax) + "), probe=1, or a node as acceptor=10.0.0.1:4000"};
  }
  survey.deadline = Survey::Clock::now() + std::chrono::milliseconds(patience_ms);
  return survey;
}

std::string survey_text(const Survey& survey) {
  SurveyReply reply{survey.nodes};
  if (survey.members) reply.members = MemberList::of(*survey.members);
  for (NodeAnswer& node : reply.nodes) node.address = with_host_name(node.address);
  return write_status(reply);
}

}  // namespace

dataplane::Endpoint relay_endpoint(const ClusterConfig& cluster, const Server& server,
                                   std::uint16_t port_max) {
  dataplane::Endpoint endpoint{server.nodes.front().address.address, port_max};
  while (endpoint.port == cluster.group.port ||
         std::ranges::count(cluster.nodes, endpoint, &NodeConfig::address) != 0) {
    --endpoint.port;
  }
  return endpoint;
}

void SurveyRelay::ask(const std::string& query, TelemetryReply reply) {
  Result<Survey> survey = parse_survey(query);
  if (requests_.size() == kRelayedSurveysMax)
    survey = Error{"too many status requests are under way; try again"};
  if (!survey) return reply.send(write_status(SurveyReply{.error = survey.error().message}));
  // Late answers to earlier surveys say nothing about the present.
  if (!busy()) surveyor_.emplace(cluster_, *device_).poll({});
  requests_.push_back({std::move(survey).value(), std::move(reply)});
}

void SurveyRelay::poll() {
  if (!busy()) return;
  std::vector<Survey*> surveys;
  for (Request& request : requests_) surveys.push_back(&request.survey);
  surveyor_->poll(surveys);
  requests_.remove_if([](Request& request) {
    if (!request.survey.finished()) return false;
    request.reply.send(survey_text(request.survey));
    return true;
  });
  if (!busy()) surveyor_.reset();
}

Status survey_through(const std::string& socket_path, std::chrono::milliseconds patience,
                      ClusterAnswers& answers) {
  std::string request = std::string(kSurveyPath) + "?ms=" + std::to_string(patience.count());
  for (const NodeAnswer& node : answers.nodes)
    request += std::string("&") + to_string(node.kind) + "=" + node.address;
  if (answers.probed) {
    request += "&probe=1";
    patience = std::max<std::chrono::milliseconds>(patience, kProbeTimeout);
  }
  const auto text = fetch_telemetry(socket_path, request, patience + std::chrono::seconds(2));
  if (!text) return text.error();
  const auto reply = read_status<SurveyReply>(*text);
  if (!reply) return Error{socket_path + ": its reply was cut off; ask again"};
  if (reply->nodes.empty()) return Error{socket_path + ": " + reply->error};
  answers.members = reply->members;
  for (const NodeAnswer& answer : reply->nodes) {
    auto node = std::ranges::find(answers.nodes, answer.address, &NodeAnswer::address);
    if (node == answers.nodes.end()) node = answers.nodes.insert(node, answer);
    node->told = answer.told;
    node->refusal = answer.refusal;
    node->executed_probe = answer.executed_probe;
  }
  return {};
}

}  // namespace annulus::tools
