#include "tools/cli/cluster/tag_rule_client.h"

#include <poll.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "dataplane/random_epoch.h"
#include "node/assembly/node.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/services.h"
#include "services/kv/table/kv_segment.h"
#include "tools/cli/backup/backup_run.h"

namespace annulus::tools {
namespace {

using statemachine::TagRuleAction;
using statemachine::kv::TagRules;

constexpr Nanos kTagRulesReadWithin = 15 * kSecond;
constexpr Nanos kTagRulesReplacedWithin = 120 * kSecond;
/// If the tool dies, clients wait this long, which is well within their usual deadline.
constexpr std::uint32_t kFenceTimeoutMs = 2'000;
constexpr std::uint32_t kForcedFenceTimeoutMs = 20'000;
constexpr std::uint32_t kUnforcedCarriedBytesMax = 32U << 20U;
constexpr const char* kUnreadableTagRules =
    "the cluster's answer about its tag rules is unreadable; use the program that the cluster runs";

Error explain_tag_rule_status(statemachine::CommandStatus status) {
  using statemachine::CommandStatus;
  const std::string cluster = program_name() + " cluster ";
  switch (status) {
    case CommandStatus::kRefused:
      return {
          "this command has changed nothing, because a split, a merge or another change of the "
          "rules came between, or a group was too slow. Repeat it; --force waits longer for a "
          "slow group"};
    default:
      return {std::string("the command about tag rules got no answer (") + to_string(status) +
              "); check `" + cluster + "status`, and repeat it"};
  }
}

Status explain_ending(const statemachine::TagRuleChanger::Ending& ending) {
  using statemachine::CommandStatus;
  const auto mebibytes = [](std::uint64_t bytes) {
    return std::to_string((bytes + (1U << 20U) - 1) >> 20U) + " MiB";
  };
  switch (ending.status) {
    case CommandStatus::kOk:
      return {};
    case CommandStatus::kNoSpace:
      return Error{
          "nothing was changed, because the keys do not fit: the group that holds partition " +
          std::to_string(ending.slice) + " lacks " + mebibytes(ending.bytes) +
          ". Raise the memory limit, delete keys, or split that group first"};
    case CommandStatus::kTooLarge:
      return Error{
          "nothing was changed, because writes would pause while " + mebibytes(ending.bytes) +
          " move between the groups. The limit is " + mebibytes(kUnforcedCarriedBytesMax) +
          ", or " + mebibytes(statemachine::kCarriedBytesMax) +
          " with --force. Use narrower patterns, one at a time, or merge the groups first"};
    default:
      return explain_tag_rule_status(ending.status);
  }
}

}  // namespace

Status TagRuleClient::open(const Config& config) {
  ClusterConfig cluster = config.cluster;
  // The nodes of a file that lists no services run all that the program offers.
  if (cluster.services.empty()) {
    for (const std::string& name : service_names()) cluster.services.emplace_back().name = name;
  }
  if (!has_slices(cluster) || service_id(cluster.services, "kv") == 0) {
    return Error{config.path +
                 ": tag rules need the service 'kv' in a cluster with `hash_tags = true` and "
                 "without 'partitions'; in this cluster, put a {tag} into the names of the keys"};
  }
  auto links = open_tool_links(config);
  if (!links) return links.error();
  transport_ = std::move(links).value();
  client_ = std::make_unique<statemachine::BlockingClient>(
      client_options(cluster, config.process), client_configuration(cluster), *transport_, clock_);
  statemachine::ClientOptions patient = client_options(cluster, config.process);
  patient.deadline = kTagRulesReplacedWithin;
  changer_ = std::make_unique<statemachine::TagRuleChanger>(patient, client_configuration(cluster),
                                                            *transport_);
  const auto reply = call(TagRuleAction::kList, 0, {});
  if (!reply) return reply.error();
  const auto listed = statemachine::TagRuleSet::decode(*reply);
  if (!listed) return Error{kUnreadableTagRules};
  const Result<TagRules> decoded = TagRules::decode(listed->bytes);
  if (!decoded) return Error{kUnreadableTagRules};
  version_ = listed->version;
  rules_ = decoded->rules();
  return {};
}

Result<std::vector<TagRuleSize>> TagRuleClient::measure(const std::vector<TagRule>& rules) {
  std::vector<TagRuleSize> sizes(rules.size());
  for (std::uint64_t next = 0; next < statemachine::kv::kKeyClasses && !rules.empty();) {
    const auto reply = call(TagRuleAction::kMeasure, next, rules);
    if (!reply) return reply.error();
    const auto* const parts = reinterpret_cast<const statemachine::MeasuredTagRule*>(reply->data());
    if (reply->size() != rules.size() * sizeof *parts || parts->class_next <= next) {
      return Error{kUnreadableTagRules};
    }
    next = parts->class_next;
    for (std::size_t i = 0; i < sizes.size(); ++i) {
      sizes[i].keys += parts[i].keys;
      sizes[i].bytes += parts[i].bytes;
    }
  }
  return sizes;
}

Status TagRuleClient::replace(const std::vector<TagRule>& rules, bool is_forced) {
  if (rules == rules_) return {};
  if (version_ == UINT16_MAX) {
    return Error{"the tag rules have been changed 65535 times, which is the limit of a cluster"};
  }
  const Result<TagRules> valid = TagRules::make(rules);
  if (!valid) return valid.error();
  changer_->begin(
      {.rules = {static_cast<std::uint16_t>(version_ + 1), valid->encode()},
       .id = dataplane::random_epoch(),
       .fence_timeout_ms = is_forced ? kForcedFenceTimeoutMs : kFenceTimeoutMs,
       .carried_bytes_max = is_forced ? statemachine::kCarriedBytesMax : kUnforcedCarriedBytesMax},
      clock_.now());
  for (;;) {
    const Nanos now = clock_.now();
    const bool is_idle = changer_->poll(now, 64).deadline > now;
    if (const auto& ending = changer_->ending()) return explain_ending(*ending);
    pollfd readable{transport_->wait_descriptor(), POLLIN, 0};
    if (is_idle) ::poll(&readable, 1, 1);
  }
}

Result<std::vector<std::byte>> TagRuleClient::call(TagRuleAction action, std::uint64_t number,
                                                   const std::vector<TagRule>& rules) {
  const Result<TagRules> valid = TagRules::make(rules);
  if (!valid) return valid.error();
  const statemachine::TagRuleCommand head{.action = action,
                                          .number = static_cast<std::uint16_t>(number)};
  const std::vector<std::byte> encoded = valid->encode();
  std::vector<std::byte> body(sizeof head + encoded.size());
  std::memcpy(body.data(), &head, sizeof head);
  std::ranges::copy(encoded, body.begin() + sizeof head);
  const auto reply = client_->call(statemachine::kSystemService, 0, body, kTagRulesReadWithin);
  if (!reply) return reply.error();
  if (reply->status != statemachine::CommandStatus::kOk)
    return explain_tag_rule_status(reply->status);
  return reply->bytes;
}

}  // namespace annulus::tools
