#include "tools/cli/cluster/member_changes.h"

#include <sys/random.h>

#include <algorithm>
#include <cstdio>
#include <map>
#include <thread>

#include "node/config/config_edits.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/config/secret_file.h"
#include "node/server/health/cluster_verdict.h"
#include "node/server/members_answer.h"
#include "node/server/status/status_json.h"
#include "node/server/telemetry/request_proof.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

/// An acceptor that was removed ends two seconds later, and on a DPDK server it may be the only way
/// to ask the others. Several rounds of questions must fit into that time.
constexpr std::chrono::milliseconds kAskBriefly{200};

/// What each acceptor of this machine that answers says, by its name.
std::map<std::string, MemberList> ask_all(const Config& config, const std::string& query = "") {
  std::map<std::string, MemberList> answers;
  for (const NodeConfig& node : config.cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor) continue;
    const std::string socket = telemetry_path(config.process.runtime, node.name);
    const Result<std::string> request =
        query.empty() ? std::string("/members")
                      : prove_request(config.cluster, socket, "/members", query);
    if (!request) continue;
    const auto text = fetch_telemetry(socket, *request);
    if (!text) continue;
    auto answer = read_status<MemberList>(*text);
    if (!answer) continue;
    name_hosts(*answer);
    answers[node.name] = *answer;
    // One is enough to pass a change on to whoever coordinates.
    if (!query.empty() && answer->own.standing == NodeState::kMember) break;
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
  std::string verdict = "no acceptor that is a member answers here";
  if (const std::string& file = config.cluster.secret_file; !file.empty()) {
    if (const auto keyring = read_secret_file(file); !keyring) verdict = keyring.error().message;
  }
  for (const auto& [name, answer] : ask_all(config, to_query(change))) {
    if (answer.own.standing == NodeState::kMember) verdict = answer.verdict;
  }
  const bool is_upgrade = change.verb == consensus::ChangeVerb::kUpgrade;
  const bool may_be_same_upgrade =
      is_upgrade && verdict == to_string(consensus::ChangeVerdict::kBusy);
  if (verdict != "allowed" && verdict != "done" && !may_be_same_upgrade) {
    print_error("refused: " + verdict);
    return 1;
  }
  using consensus::ChangeVerb;
  const bool merges = change.verb == ChangeVerb::kMove && !takers_hold(change, members);
  if (change.verb == ChangeVerb::kRemove || change.verb == ChangeVerb::kReplace || merges) {
    keep_names(config);
  }
  do {
    if (in_force(config, change, members)) return 0;
    // An acceptor soon drops an upgrade that it cannot carry out.
    if (is_upgrade) ask_all(config, to_query(change));
  } while (patience.wait());
  if (is_upgrade) {
    print_error(
        "the upgrade is not done: it needs all members to answer, and no merge of groups to be "
        "under way. Check " +
        program_name() + " cluster status, and run this command again");
    return kNotDone;
  }
  const bool comes = change.verb == ChangeVerb::kAdd || change.verb == ChangeVerb::kReplace;
  const std::string number = std::to_string(change.operation);
  print_error("operation " + number + " is not done yet" +
              (comes ? "; the new node must be running, so that it can ask to be admitted" : "") +
              ". Ask again: " + program_name() + " cluster status --config " + config.path +
              " --operation " + number);
  return kNotDone;
}

}  // namespace annulus::tools
