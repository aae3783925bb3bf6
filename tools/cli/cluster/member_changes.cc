#include "tools/cli/cluster/member_changes.h"

#include <sys/random.h>

#include <algorithm>
#include <cstdio>
#include <map>
#include <set>
#include <thread>

#include "consensus/membership/pending_changes.h"
#include "dataplane/quoting.h"
#include "node/config/config_edits.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/health/cluster_verdict.h"
#include "node/server/members_answer.h"
#include "node/server/status/status_json.h"
#include "node/server/survey/survey.h"
#include "node/server/telemetry/request_proof.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

/// An acceptor that was removed ends two seconds later, and on a DPDK server it may be the only way
/// to ask the others. Several rounds of questions must fit into that time.
constexpr std::chrono::milliseconds kAskBriefly{200};

/// By then a coordinator has dropped a cancelled request, or the acceptors have heard of its
/// change.
constexpr std::chrono::duration<double> kCancelTakes =
    std::chrono::nanoseconds(consensus::kUnrepeatedRequestLifetime + 200 * kMillisecond);

Result<MemberList> ask_acceptor(const Config& config, const std::string& name,
                                const std::string& query = "") {
  const std::string socket = telemetry_path(config.process.runtime, name);
  const Result<std::string> request =
      query.empty() ? std::string("/members")
                    : prove_request(config.cluster, socket, "/members", query);
  if (!request) return request.error();
  const auto text = fetch_telemetry(socket, *request);
  auto answer = read_status<MemberList>(text ? *text : "");
  if (!answer) return Error{name + " does not answer at " + socket};
  name_hosts(*answer);
  return *answer;
}

/// What each acceptor of this machine that answers says, by its name.
std::map<std::string, MemberList> ask_all(const Config& config) {
  std::map<std::string, MemberList> answers;
  for (const NodeConfig& node : config.cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor) continue;
    if (const auto answer = ask_acceptor(config, node.name)) answers[node.name] = *answer;
  }
  return answers;
}

/// The one that knows most; fails if none answers.
Result<MemberList> newest(const Config& config, const std::map<std::string, MemberList>& answers) {
  const MemberList* best = nullptr;
  for (const auto& [name, answer] : answers) {
    if (best == nullptr || answer.epoch > best->epoch) best = &answer;
  }
  if (best != nullptr) return *best;
  return Error{config.path + ": none of its acceptors answers on this machine, at " +
               telemetry_path(config.process.runtime, "NAME") +
               "; run this where one of them runs, as the same user"};
}

/// An upgrade is also done if somebody else has asked for the same one.
bool has_change(const MemberList& members, const consensus::Change& change) {
  if (change.verb == consensus::ChangeVerb::kUpgrade)
    return members.versions.covers(change.versions);
  return std::ranges::count(members.operations, change.operation) != 0;
}

/// A majority of the acceptors acts under a configuration that has the change.
bool in_force(const Config& config, const consensus::Change& change, MemberList& best) {
  const auto answers = ask_all(config);
  const auto known = newest(config, answers);
  // The change may have removed the only acceptor of this machine.
  const auto members = known ? *known : ask_cluster(config, kAskBriefly).members;
  if (!members || !has_change(*members, change)) return false;
  best = *members;
  const auto is_majority = [&best](const std::map<std::string, OwnMembership>& acceptors) {
    std::size_t settled = 0;
    for (const auto& [name, own] : acceptors) {
      settled += own.epoch == best.epoch && own.settled && own.standing == NodeState::kMember;
    }
    return 2 * settled > best.acceptors.size();
  };
  std::map<std::string, OwnMembership> local;
  for (const auto& [name, answer] : answers) local[name] = answer.own;
  if (is_majority(local)) return true;
  // Asking those of other machines takes all of the time whenever any node is silent.
  return answers.size() < best.acceptors.size() &&
         is_majority(make_report(config, ask_cluster(config, kAskBriefly)).memberships);
}

bool takers_hold(const consensus::Change& move, const MemberList& members) {
  return std::ranges::any_of(members.replicas, [&move](const ListedReplica& each) {
    return (move.takers >> each.index & 1U) != 0 && contains(each.partitions, move.partitions);
  });
}

/// The table of a member that leaves may be deleted afterwards, which must not rename other nodes.
void keep_names(const Config& config) {
  const Result<std::size_t> added = write_default_names(config.path);
  if (!added) {
    std::fprintf(
        stderr,
        "warning: the nodes' names cannot be written into %s (%s). Before you delete a table, give "
        "each of the others its present name, as name = \"replica2\"\n",
        config.path.c_str(), added.error().message.c_str());
  } else if (*added != 0) {
    std::fprintf(stderr,
                 "note: %zu tables in %s had no 'name'. Their present names have been added, so "
                 "that deleting a table renames no node. Copy the file to the other machines\n",
                 *added, config.path.c_str());
  }
}

/// Returns the acceptor that passes the request on to the coordinator. Only one that has just
/// answered is asked, because a frozen one would find the request whenever it resumes.
Result<std::string> submit_request(const Config& config, const consensus::Change& change,
                                   const MemberList& members) {
  using consensus::ChangeVerb;
  const auto answers = ask_all(config);
  const auto asked = std::ranges::find_if(
      answers, [](const auto& each) { return each.second.own.standing == NodeState::kMember; });
  if (asked == answers.end()) return Error{"refused: no acceptor that is a member answers here"};
  const auto answer = ask_acceptor(config, asked->first, to_query(change));
  const std::string verdict = answer ? answer->verdict : answer.error().message;
  const bool may_be_same_upgrade =
      change.verb == ChangeVerb::kUpgrade && verdict == to_string(consensus::ChangeVerdict::kBusy);
  if (verdict != "allowed" && verdict != "done" && !may_be_same_upgrade)
    return Error{"refused: " + verdict + pending_request_lines(config)};
  const bool merges = change.verb == ChangeVerb::kMove && !takers_hold(change, members);
  if (change.verb == ChangeVerb::kRemove || change.verb == ChangeVerb::kReplace || merges) {
    keep_names(config);
  }
  return asked->first;
}

Status withdraw_request(const Config& config, const std::string& acceptor,
                        std::uint64_t operation) {
  const auto answer = ask_acceptor(config, acceptor, "cancel=" + std::to_string(operation));
  if (!answer) return answer.error();
  return answer->verdict == "done" ? Status() : Error{"refused: " + answer->verdict};
}

bool await_change(const Config& config, const consensus::Change& change, const Patience& patience,
                  MemberList& members) {
  do {
    if (in_force(config, change, members)) return true;
  } while (patience.wait());
  return false;
}

std::string not_done_text(const Config& config, const consensus::Change& change) {
  if (change.verb == consensus::ChangeVerb::kUpgrade) {
    return "the upgrade is not done: it needs all members to answer, and no merge of groups to be "
           "under way. Check " +
           program_name() + " cluster status, and run this command again";
  }
  const std::string number = std::to_string(change.operation);
  return "operation " + number + " is not done" +
         (consensus::request_expires(change.verb)
              ? ", and its request has expired. It takes effect only if the acceptors are already "
                "voting on it"
              : " yet; the new node must be running, so that it can ask to be admitted") +
         ". Ask again: " + program_name() + " cluster status --config " + shell_path(config.path) +
         " --operation " + number;
}

}  // namespace

bool Patience::wait() const {
  if (std::chrono::steady_clock::now() - begun_ > seconds_) return false;
  std::this_thread::sleep_for(std::chrono::milliseconds(20));
  return true;
}

Result<MemberList> members_now(const Config& config) { return newest(config, ask_all(config)); }

Result<const NodeConfig*> find_member(const Config& config, const std::string& name) {
  if (const NodeConfig* node = config.cluster.find(name)) {
    if (node->kind == NodeKind::kAcceptor || node->kind == NodeKind::kReplica) return node;
    return Error{name + " is " + with_article(node->kind) +
                 ", which is not a member: proxies can be started and stopped at any time"};
  }
  return Error{config.path + ": has no node '" + name +
               "'; its nodes are: " + config.cluster.names()};
}

const ListedMember* member_at(const NodeConfig& node, const MemberList& members) {
  if (node.kind != NodeKind::kAcceptor) return replica_at(node, members);
  return members.acceptor_at(dataplane::to_string(node.address));
}

const ListedReplica* replica_at(const NodeConfig& node, const MemberList& members) {
  return members.replica_at(dataplane::to_string(node.address));
}

Result<consensus::PartitionMask> group_for(const Config& config, const NodeConfig& node,
                                           const MemberList& members) {
  if (partition_count(config.cluster) == 1 || node.kind != NodeKind::kReplica)
    return node.partitions;
  for (const ListedReplica& member : members.replicas) {
    const auto held = member.partitions;
    if (contains(held, node.partitions)) return held;
    if (!intersects(held, node.partitions)) continue;
    return Error{
        node.name + " is configured for partitions " + partitions_text(node.partitions) +
        ", but no existing replica holds all of them: one holds " + partitions_text(held) +
        ". In the 'partitions' of its table, list only partitions that one replica holds; see " +
        program_name() + " cluster status"};
  }
  return node.partitions;
}

std::uint64_t new_operation() {
  std::uint64_t operation = 0;
  while (operation == 0) {
    CHECK(getrandom(&operation, sizeof operation, 0) == sizeof operation);
    operation >>= 1;
  }
  return operation;
}

int carry_out(const Config& config, const consensus::Change& change, const Patience& patience,
              MemberList& members) {
  if (consensus::request_expires(change.verb)) {
    const Result<bool> first = attempt_change(config, change, members);
    if (!first) return exit_status(first.error());
    if (*first) return 0;
    while (patience.wait()) {
      // A repeated request may find no acceptor here, because the first one has removed it.
      const Result<bool> done = attempt_change(config, change, members);
      if (done ? *done : in_force(config, change, members)) return 0;
    }
  } else {
    const auto acceptor = submit_request(config, change, members);
    if (!acceptor) return exit_status(acceptor.error());
    if (await_change(config, change, patience, members)) return 0;
  }
  print_error(not_done_text(config, change) + pending_request_lines(config));
  return kNotDone;
}

Result<bool> attempt_change(const Config& config, const consensus::Change& change,
                            MemberList& members) {
  CHECK(consensus::request_expires(change.verb));
  const auto acceptor = submit_request(config, change, members);
  if (!acceptor) return acceptor.error();
  const Patience lifetime(static_cast<double>(consensus::kRequestLifetime) / kSecond);
  if (await_change(config, change, lifetime, members)) return true;
  // An acceptor whose core is stalled has not begun to count the request's lifetime.
  (void)withdraw_request(config, *acceptor, change.operation);
  return await_change(config, change, Patience(kCancelTakes.count()), members);
}

Status cancel_request(const Config& config, std::uint64_t operation) {
  bool was_pending = false;
  for (const auto& [name, answer] : ask_all(config)) {
    if (std::ranges::count(answer.own.pending, operation, &PendingRequest::operation) == 0)
      continue;
    if (Status withdrawn = withdraw_request(config, name, operation); !withdrawn) return withdrawn;
    was_pending = true;
  }
  if (was_pending) std::this_thread::sleep_for(kCancelTakes);
  const auto members = members_now(config);
  if (!members) return members.error();
  const std::string subject = "operation " + std::to_string(operation);
  if (std::ranges::count(members->operations, operation) != 0)
    return Error{subject + " is done already, so only another change can undo it"};
  if (was_pending) return {};
  return Error{subject + " is not pending on this machine; " + program_name() +
               " cluster status lists the pending ones, and where to cancel them"};
}

Status cancel_admission(const Config& config, const ServerConfig& server) {
  std::set<std::string> addresses;
  for (const NodeConfig& node : config.cluster.nodes) {
    if (config.cluster.server_of(node.name) == &server)
      addresses.insert(dataplane::to_string(node.address));
  }
  for (const auto& [name, answer] : ask_all(config)) {
    for (const PendingRequest& request : answer.own.pending) {
      if (!addresses.contains(with_host_name(request.joining))) continue;
      if (Status cancelled = cancel_request(config, request.operation); !cancelled)
        return cancelled;
    }
  }
  return {};
}

std::string pending_request_lines(const Config& config) {
  std::string lines;
  for (const auto& [name, answer] : ask_all(config)) {
    for (const PendingRequest& request : answer.own.pending)
      lines += "\n  " + pending_request_text(config, name, request);
  }
  return lines;
}

}  // namespace annulus::tools
