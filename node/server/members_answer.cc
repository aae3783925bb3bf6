#include "node/server/members_answer.h"

#include <algorithm>
#include <cstdlib>
#include <map>

#include "node/server/status/status_json.h"
#include "node/server/telemetry/request_guard.h"

namespace annulus::tools {
namespace {

using consensus::Change;

std::map<std::string, std::uint64_t> numbers(const std::string& query) {
  std::map<std::string, std::uint64_t> all;
  for (std::size_t at = 0; at < query.size();) {
    const std::size_t end = std::min(query.find('&', at), query.size());
    const std::size_t equals = query.find('=', at);
    if (equals < end) {
      all[query.substr(at, equals - at)] = std::strtoull(query.c_str() + equals + 1, nullptr, 10);
    }
    at = end + 1;
  }
  return all;
}

/// False if the query is no change.
bool parse(const std::string& query, Change& change) {
  auto all = numbers(query);
  const std::uint64_t verb = all["verb"];
  const std::uint64_t kind = all["kind"];
  const bool moves = verb == static_cast<std::uint64_t>(consensus::ChangeVerb::kMove);
  const bool upgrades = verb == static_cast<std::uint64_t>(consensus::ChangeVerb::kUpgrade);
  if (all["operation"] == 0 || verb < 1 || (verb > 3 && !moves && !upgrades) || kind < 1 ||
      kind > 2) {
    return false;
  }
  for (std::size_t i = 0; upgrades && i < change.versions.of.size(); ++i) {
    const std::uint64_t version = all["version" + std::to_string(i)];
    change.versions.of[i] =
        static_cast<std::uint16_t>(std::clamp<std::uint64_t>(version, 1, UINT16_MAX));
  }
  change.operation = all["operation"];
  change.verb = static_cast<consensus::ChangeVerb>(verb);
  change.kind = static_cast<consensus::JoinKind>(kind);
  change.member = consensus::NodeId{static_cast<std::uint32_t>(all["member"])};
  change.comes.endpoint = {static_cast<std::uint32_t>(all["address"]),
                           static_cast<std::uint16_t>(all["port"])};
  change.partitions = consensus::PartitionMask{all["partitions"]};
  if (moves) change.takers = static_cast<std::uint32_t>(all["takers"]);
  return true;
}

NodeState node_state_of(consensus::Standing standing) {
  switch (standing) {
    case consensus::Standing::kMember:
      return NodeState::kMember;
    case consensus::Standing::kJoining:
      return NodeState::kJoining;
    case consensus::Standing::kRemoved:
      return NodeState::kRemoved;
    case consensus::Standing::kMajorityLost:
      return NodeState::kMajorityLost;
  }
  return NodeState::kUnknown;
}

PendingRequest describe_request(const Change& change, const consensus::Configuration& members) {
  using consensus::ChangeVerb;
  PendingRequest request{change.operation, "upgrade"};
  if (change.verb == ChangeVerb::kAdd) request.kind = "addition";
  if (change.verb == ChangeVerb::kRemove) request.kind = "removal";
  if (change.verb == ChangeVerb::kReplace) request.kind = "replacement";
  if (change.verb == ChangeVerb::kMove) request.kind = "split or merge";
  if (change.verb == ChangeVerb::kAdd || change.verb == ChangeVerb::kReplace)
    request.joining = dataplane::to_string(change.comes.endpoint);
  if (change.member == consensus::kNoNode) return request;
  if (const auto index = members.acceptor_index(change.member))
    request.leaving = dataplane::to_string(members.acceptors[*index].endpoint);
  if (const auto index = members.learner_index(change.member))
    request.leaving = dataplane::to_string(members.learners[*index].endpoint);
  return request;
}

}  // namespace

OwnMembership own_membership(consensus::AcceptorNode& node,
                             const consensus::Configuration& members) {
  OwnMembership own{node_state_of(node.standing()), members.epoch, node.settled(),
                    node.majority_lost()};
  for (const Change& change : node.pending_changes().list()) {
    if (consensus::judge(members, change) != consensus::ChangeVerdict::kDone)
      own.pending.push_back(describe_request(change, members));
  }
  return own;
}

std::string to_query(const Change& change) {
  std::string versions;
  for (std::size_t i = 0; i < change.versions.of.size(); ++i) {
    if (change.versions.of[i] == 1) continue;
    versions += "&version" + std::to_string(i) + "=" + std::to_string(change.versions.of[i]);
  }
  return "operation=" + std::to_string(change.operation) + versions +
         "&verb=" + std::to_string(static_cast<int>(change.verb)) +
         "&kind=" + std::to_string(static_cast<int>(change.kind)) +
         "&member=" + std::to_string(raw(change.member)) +
         "&address=" + std::to_string(change.comes.endpoint.address) +
         "&port=" + std::to_string(change.comes.endpoint.port) +
         "&partitions=" + std::to_string(raw(change.partitions)) +
         "&takers=" + std::to_string(change.takers);
}

std::string MembersAnswer::operator()(const std::string& query) {
  const consensus::Configuration now = consensus::decode(node_.board().read(), ring_);
  MemberList answer = MemberList::of(now);
  answer.own = own_membership(node_, now);
  Change change;
  if (const Status admitted = query.empty() ? Status{} : guard_.admit("/members", query);
      !admitted) {
    answer.verdict = admitted.error().message;
  } else if (const std::uint64_t cancelled = numbers(query)["cancel"]; cancelled != 0) {
    node_.pending_changes().cancel(cancelled);
    answer.verdict = consensus::to_string(consensus::ChangeVerdict::kDone);
  } else if (!query.empty()) {
    consensus::ChangeVerdict verdict = consensus::ChangeVerdict::kBusy;
    if (parse(query, change)) {
      verdict = consensus::judge(now, change);
      const bool asked =
          verdict == consensus::ChangeVerdict::kAllowed && node_.pending_changes().add(change);
      if (verdict == consensus::ChangeVerdict::kAllowed && !asked) {
        verdict = consensus::ChangeVerdict::kBusy;
      }
    }
    answer.verdict = consensus::to_string(verdict);
  }
  return write_status(answer);
}

}  // namespace annulus::tools
