#include "node/server/survey/survey_relay.h"

#include <algorithm>
#include <charconv>
#include <sstream>

#include "node/server/members_answer.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kRelayedSurveysMax = 16;
constexpr std::uint32_t kSurveyMsMax = 10'000;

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
    } else if (key == "acceptor" || key == "replica" || key == "proxy") {
      if (const auto address = dataplane::parse_endpoint(value); address && !address->multicast()) {
        survey.nodes.push_back({"-", key, dataplane::to_string(*address), {}, {}});
        continue;
      }
    }
    return Error{"'" + part + "' is not understood; write ms=1000 (at most " +
                 std::to_string(kSurveyMsMax) + "), probe=1, or a node as acceptor=10.0.0.1:4000"};
  }
  survey.deadline = Survey::Clock::now() + std::chrono::milliseconds(patience_ms);
  return survey;
}

/// Requests may hold any bytes, which the default serialization would throw at.
std::string reply_text(const nlohmann::json& reply) {
  return reply.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
}

std::string survey_text(const Survey& survey) {
  nlohmann::json reply = {{"members", nullptr}, {"nodes", nlohmann::json::array()}};
  if (survey.members) reply["members"] = to_json(*survey.members);
  for (const NodeAnswer& node : survey.nodes) {
    reply["nodes"].push_back({{"kind", node.kind},
                              {"address", with_host_name(node.address)},
                              {"told", node.told},
                              {"refusal", node.refusal},
                              {"executed_probe", node.executed_probe}});
  }
  return reply_text(reply);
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
  if (!survey) return reply.send(reply_text({{"error", survey.error().message}}));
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
  for (const NodeAnswer& node : answers.nodes) request += "&" + node.kind + "=" + node.address;
  if (answers.probed) {
    request += "&probe=1";
    patience = std::max<std::chrono::milliseconds>(patience, kProbeTimeout);
  }
  const auto text = fetch_telemetry(socket_path, request, patience + std::chrono::seconds(2));
  if (!text) return text.error();
  const nlohmann::json reply = nlohmann::json::parse(*text, nullptr, false);
  if (!reply.is_object()) return Error{socket_path + ": its reply was cut off; ask again"};
  if (!reply.contains("nodes")) return Error{socket_path + ": " + reply.value("error", *text)};
  answers.members = reply["members"];
  for (const nlohmann::json& told : reply["nodes"]) {
    const std::string address = told["address"];
    auto node = std::ranges::find(answers.nodes, address, &NodeAnswer::address);
    if (node == answers.nodes.end()) {
      node = answers.nodes.insert(node, {"-", told["kind"], address, {}, {}});
    }
    node->told = told["told"];
    node->refusal = told["refusal"];
    node->executed_probe = told.value("executed_probe", false);
  }
  return {};
}

}  // namespace annulus::tools
