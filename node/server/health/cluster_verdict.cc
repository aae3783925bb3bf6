#include "node/server/health/cluster_verdict.h"

#include <algorithm>
#include <ctime>
#include <thread>

#include "node/assembly/server.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/health/group_summary.h"
#include "node/server/health/node_faults.h"
#include "node/server/health/stop_risks.h"
#include "node/server/survey/survey.h"
#include "recovery/gauge_names.h"

namespace annulus::tools {
namespace {

constexpr unsigned kNearlyFullPercent = 87;

/// Whether no log is kept for a replica, as it was gone while logs were full: see
/// consensus/acceptor/log_retention.h.
bool is_retired(const MemberList& members, const ListedReplica& replica, const NodeStatus& told) {
  if (told.checkpoint) return told.checkpoint->instance < replica.retired;
  // One that does not tell has come back if all like it were retired after it: the last never is.
  return std::ranges::any_of(members.replicas, [&replica](const ListedReplica& other) {
    return other.partitions == replica.partitions && other.retired < replica.retired;
  });
}

NodeState acceptor_standing(const NodeReport& node, const MemberList& members) {
  const OwnMembership& own = node.told.membership;
  if (own.majority_lost) return own.standing;
  if (own.standing == NodeState::kJoining) return NodeState::kAwaitsAdmission;
  if (!node.is_member() || own.standing != NodeState::kMember) return NodeState::kNoMember;
  if (!own.settled || own.epoch != members.epoch) return NodeState::kMemberCatchingUp;
  return node.told.coordinates ? NodeState::kCoordinates : NodeState::kMember;
}

NodeState standing(const NodeReport& node, const MemberList& members, bool probed) {
  const NodeStatus& told = node.told;
  if (!node.has_status()) return node.refusal.empty() ? NodeState::kSilent : NodeState::kApart;
  if (node.kind == NodeKind::kAcceptor) return acceptor_standing(node, members);
  if (node.kind == NodeKind::kProxy)
    return told.waits.empty() ? NodeState::kServes : NodeState::kWaits;
  if (!node.is_member()) return told.position ? NodeState::kNoMember : NodeState::kAwaitsAdmission;
  if (!told.position) return NodeState::kStarting;
  if (told.recovering) return NodeState::kRecovers;
  if (node.lag > kCaughtUpLagMax) {
    return told.falling_behind ? NodeState::kLeftBehind : NodeState::kCatchesUp;
  }
  return probed && !node.executed_probe ? NodeState::kStalled : NodeState::kExecutes;
}

/// Returns how long ago any node last heard the address, or nothing if none that answers ever has.
std::optional<std::uint64_t> silent_seconds(const ClusterAnswers& answers,
                                            const std::string& address) {
  std::optional<std::uint64_t> least;
  for (const NodeAnswer& each : answers.nodes) {
    const auto found = each.told.silent.find(address);
    if (found != each.told.silent.end() && (!least || found->second < *least))
      least = found->second;
  }
  return least;
}

NodeReport report_node(const NodeAnswer& answer, const ClusterAnswers& answers,
                       const ClusterReport& report) {
  using MergePart = NodeReport::MergePart;
  const MemberList& members = report.members;
  NodeReport node{answer};
  if (const ListedReplica* const replica = members.replica_at(node.address)) {
    node.id = raw(replica->id);
    node.retired = is_retired(members, *replica, node.told);
    if (members.merge.involves(replica->partitions)) {
      node.merge =
          replica->partitions == members.merge.givers ? MergePart::kGivers : MergePart::kTakers;
    }
  }
  if (const auto* const acceptor = members.acceptor_at(node.address)) node.id = raw(acceptor->id);
  if (node.told.decided) node.lag = report.decided - *node.told.instance();
  const bool probed = answers.probed && answers.network_reached && node.merge == MergePart::kNone;
  if (node.has_status() || answers.network_reached) node.standing = standing(node, members, probed);
  if (!node.has_status()) node.silent_seconds = silent_seconds(answers, node.address);
  return node;
}

bool executes_now(const NodeReport& node) { return node.executed_probe && node.follows_order(); }

bool is_of_kind(const std::string& key, NodeFault::Kind kind) {
  const NodeFault* const fault = find_node_fault(key);
  return fault != nullptr && fault->kind == kind;
}

bool has_hung_disk(const NodeReport& node) {
  return std::ranges::any_of(node.told.faults, [](const std::string& key) {
    return is_of_kind(key, NodeFault::Kind::kHungDisk);
  });
}

void add_problem(ClusterReport& report, const char* cause, const std::string& text) {
  report.findings.push_back({Finding::Level::kProblem, cause, text});
}

std::string silence(const NodeReport& node) {
  const std::string& name = node.display_name();
  if (!node.silent_seconds) return name + " is silent";
  const std::time_t since = std::time(nullptr) - static_cast<std::time_t>(*node.silent_seconds);
  std::tm parts{};
  char text[24];
  std::strftime(text, sizeof text, "%FT%TZ", gmtime_r(&since, &parts));
  return name + " is silent since " + text;
}

/// For whom acceptors keep their logs: see consensus/acceptor/log_retention.h.
std::string held_back_by(const std::vector<NodeReport>& nodes, std::uint64_t floor) {
  std::string names;
  for (const NodeReport& node : nodes) {
    const bool counts = node.is_member() && !node.retired;
    if (node.kind != NodeKind::kReplica || !counts) continue;
    const NodeStatus& told = node.told;
    const bool holds = told.checkpoint && told.checkpoint->instance >= floor;
    if (!holds) names += (names.empty() ? "" : ", ") + node.name;
  }
  return names;
}

/// Why a node gave no status. Members can be removed only by a majority.
std::string absence(const NodeReport& node, bool majority) {
  const std::string& name = node.display_name();
  if (node.standing == NodeState::kUnknown) {
    return name + " could not be asked from this machine; it may well be running";
  }
  if (!node.refusal.empty()) return name + " " + node.refusal;
  // A process that has ended looks the same from here as one that the network does not reach.
  std::string text = silence(node) +
                     ": it has stopped or is cut off. If its process runs, check the network and "
                     "the firewall; if not, start it";
  if (majority && node.kind != NodeKind::kProxy) {
    text += ", or remove it with " + program_name() + " cluster remove " + name;
  }
  if (node.retired) {
    text += "; it will need the state of another replica, because the logs were trimmed without it";
  }
  return text;
}

/// What keeps a node that runs from doing its part in full; empty if nothing does.
std::string delay(const NodeReport& node, bool cluster_serves) {
  const NodeStatus& told = node.told;
  if (node.merge != NodeReport::MergePart::kNone) return "";
  if (!told.waits.empty()) return told.waits;
  if (node.standing == NodeState::kMemberCatchingUp)
    return "has not learned the latest membership yet";
  const bool replica = node.kind == NodeKind::kReplica && node.is_member();
  if (!replica || !cluster_serves || node.executed_probe) return "";
  return "did not execute a test command within " + std::to_string(kProbeTimeout.count()) +
         " s; see its log, and " + program_name() + " top on its machine";
}

/// Two members may both reach the coordinator but not each other, which shows only when it stops.
void add_unheard_acceptors(const NodeReport& node, const std::vector<NodeReport>& nodes,
                           std::vector<std::string>& problems) {
  for (const NodeReport& other : nodes) {
    const bool is_unheard = node.told.silent.contains(other.address) ||
                            std::ranges::count(node.told.never_heard, other.address) != 0;
    if (!other.votes() || !is_unheard) continue;
    problems.push_back(node.display_name() + " does not hear " + other.display_name() +
                       ", which is running; check the network and the firewall between them");
  }
}

std::vector<std::string> problems_of(const NodeReport& node, const ClusterReport& report,
                                     bool ordered) {
  std::vector<std::string> problems;
  const std::string& name = node.display_name();
  const NodeStatus& told = node.told;
  if (!node.has_status()) {
    const bool expected = node.is_member() || node.kind == NodeKind::kProxy;
    if (expected || node.standing != NodeState::kSilent) {
      problems.push_back(absence(node, ordered && report.majority));
    }
    return problems;
  }
  if (const std::string text = delay(node, report.serves); !text.empty()) {
    problems.push_back(name + " " + text);
  }
  if (node.is_member()) add_unheard_acceptors(node, report.nodes, problems);
  for (const std::string& key : told.faults) {
    if (is_of_kind(key, NodeFault::Kind::kService)) continue;
    problems.push_back(name + ": " + fault_sentence(key));
  }
  if (!told.large_packets_lost_to.empty()) {
    problems.push_back(name + ": the path that drops large packets leads from " + node.address +
                       " to " + told.large_packets_lost_to);
  }
  if (told.log && told.log->full_percent >= kNearlyFullPercent && !has_hung_disk(node)) {
    const std::string replicas = held_back_by(report.nodes, told.floor);
    problems.push_back(
        name + ": its log is " + std::to_string(told.log->full_percent) + " % full" +
        (replicas.empty()
             ? ""
             : "; it cannot be trimmed until these replicas write a checkpoint: " + replicas));
  }
  return problems;
}

void add_node_findings(ClusterReport& report, bool ordered) {
  for (NodeReport& node : report.nodes) {
    node.problems = problems_of(node, report, ordered);
    for (const std::string& problem : node.problems) add_problem(report, "node", problem);
    for (const std::string& key : node.told.faults) {
      if (!is_of_kind(key, NodeFault::Kind::kService)) continue;
      add_problem(report, ClusterReport::kService,
                  node.display_name() + ": " + fault_sentence(key));
    }
    for (const std::string& key : node.told.warnings) {
      report.findings.push_back({Finding::Level::kNote, ClusterReport::kWarning,
                                 node.display_name() + ": " + fault_sentence(key)});
    }
  }
  if (ordered && report.serves && !report.coordinator) {
    add_problem(report, "coordinator",
                "no acceptor reports being the coordinator; an election may be under way");
  }
}

/// Reports a state that no disk has any more.
void add_lost_state(ClusterReport& report) {
  const std::uint64_t floor = report.floor.value_or(0);
  std::size_t without = 0;
  for (const NodeReport& node : report.nodes) {
    if (node.kind != NodeKind::kReplica || !node.is_member()) continue;
    // The checkpoint of such a replica is intact, and its fault says what to do.
    const bool has_other_build = std::ranges::contains(
        node.told.faults, NodeFault{.figure = recovery::kOtherBuildGauge}.key());
    without += node.told.gets_nothing && !has_other_build ? 1 : 0;
  }
  if (floor <= 1 || without != report.members.replicas.size()) return;
  add_problem(
      report, "checkpoint",
      "no replica has a checkpoint that the logs continue from: restore the directory of a replica "
      "with an intact checkpoint at instance " +
          std::to_string(floor - 1) + " or later (" + program_name() +
          " inspect checkpoint), and start it again; or restore a backup of the cluster");
}

/// Reports what will happen without any further command.
void add_pending_changes(ClusterReport& report, const Config& config) {
  for (const NodeReport& node : report.nodes) {
    const ListedReplica* const member = report.members.replica_at(node.address);
    if (member == nullptr || !member->is_splitting()) continue;
    add_problem(report, "split",
                node.name + " is to keep partitions " + partitions_text(member->keeps) +
                    " once the other replicas of its group have saved their state");
  }
  for (const auto& [name, own] : report.memberships) {
    for (const PendingRequest& request : own.pending) {
      report.findings.push_back({Finding::Level::kNote, ClusterReport::kWarning,
                                 pending_request_text(config, name, request)});
    }
  }
}

/// Notes which partitions each replica holds, and reports where these are not the assigned ones.
void add_partitions(ClusterReport& report, std::uint32_t partitions) {
  using consensus::PartitionMask;
  std::uint64_t served = 0;
  if (const consensus::GroupMerge& merge = report.members.merge; merge.is_under_way()) {
    add_problem(report, "merge",
                "the replicas of partitions " + partitions_text(merge.takers) +
                    " are taking over partitions " + partitions_text(merge.givers) +
                    "; that needs a running replica of these, and free disk space in both groups");
  }
  for (NodeReport& node : report.nodes) {
    const ListedReplica* const member = report.members.replica_at(node.address);
    if (member == nullptr) continue;
    const std::string& name = node.name;
    const PartitionMask assigned = member->partitions;
    node.partitions = partitions_text(assigned);
    report.partitions[partitions_text(assigned)].push_back(name);
    if (!node.told.position || node.standing == NodeState::kRecovers) continue;
    const PartitionMask held = node.told.partitions.value_or(assigned);
    const bool takes = node.merge == NodeReport::MergePart::kTakers;
    if (executes_now(node)) served |= takes ? raw(held) : raw(held) & raw(assigned);
    if (contains(held, assigned)) continue;
    add_problem(report, "partitions",
                name + " has a state of partitions " + partitions_text(held) + ", not of " +
                    partitions_text(assigned) +
                    ": give [[replicas]] the 'partitions' that the cluster was created with");
  }
  const auto first = static_cast<std::uint32_t>(std::countr_one(served));
  if (first >= partitions) return;
  report.serves = false;
  report.partition_missing = first;
}

/// Whether full logs keep the running acceptors from being a majority. The last free bytes of such
/// logs may still take a probe, which is tiny, while the commands of clients time out.
bool blocked_by_full_logs(const std::vector<NodeReport>& nodes, std::size_t acceptors) {
  const auto full = static_cast<std::size_t>(
      std::count_if(nodes.begin(), nodes.end(), [](const NodeReport& node) {
        const NodeStatus& told = node.told;
        return node.is_member() && told.log && told.log->full && !has_hung_disk(node);
      }));
  return full != 0 && 2 * acceptors_running(nodes) <= acceptors + 2 * full;
}

/// What to do if the missing acceptors cannot simply be started again.
std::string advice_without_majority(const ClusterConfig& cluster, const ClusterReport& report) {
  const std::string section = "see \"Losing a majority\" in the manual";
  if (!report.memberships.empty() && !report.has_history()) {
    return "no node that answers has any data, so start the other servers. A new cluster waits "
           "for them; see \"Starting a server\" in the manual";
  }
  if (cluster.durability == Durability::kMemory) {
    return "if a majority of the acceptors has ended, keep the replicas running and save their "
           "state with " +
           program_name() + " backup --without-quorum; " + section;
  }
  return "if the missing acceptors have lost their logs for good, continue from the others with " +
         program_name() + " cluster recover; " + section;
}

/// A single server, acceptor or replica is a choice. Several acceptors are meant to survive a
/// failure, so the cluster is degraded if they cannot.
void add_stop_risks(ClusterReport& report, const ClusterConfig& cluster) {
  const bool wants_redundancy =
      servers_of(cluster).size() > 1 &&
      (cluster.count(NodeKind::kAcceptor) > 1 || report.members.acceptors.size() > 1);
  for (const StopRisk& risk : stop_risks(cluster, report.nodes)) {
    report.findings.push_back({Finding::Level::kNote, ClusterReport::kStopRisk, risk.sentence});
    if (wants_redundancy && risk.cause == StopRisk::Cause::kTooFewAcceptors) {
      add_problem(report, "redundancy", risk.sentence);
    }
  }
}

/// Names the hung disks if they explain an outage: those of acceptors that the majority needs, and
/// those of replicas whose checkpoints the full logs wait for.
std::string hung_disks_text(const ClusterReport& report) {
  std::string names;
  std::size_t count = 0;
  std::size_t acceptors = 0;
  for (const NodeReport& node : report.nodes) {
    if (!node.is_member() || !has_hung_disk(node)) continue;
    names += (count++ == 0 ? "" : ", ") + node.display_name();
    if (node.kind == NodeKind::kAcceptor) ++acceptors;
  }
  const bool cost_majority = acceptors != 0 && 2 * acceptors_running(report.nodes) <=
                                                   report.members.acceptors.size() + 2 * acceptors;
  if (!cost_majority && (count == acceptors || !report.logs_full)) return "";
  return count == 1 ? "the disk of " + names + " hangs" : "the disks of " + names + " hang";
}

std::string reason_for_not_serving(const ClusterReport& report) {
  const std::vector<NodeReport>& nodes = report.nodes;
  const bool some_execute = std::ranges::any_of(nodes, &NodeAnswer::executed_probe);
  if (report.slow_command) return "a replica is executing a slow command";
  if (!report.majority) return "there is no majority of acceptors";
  if (replicas_running(nodes) == 0) return "there is no replica";
  if (std::string hung = hung_disks_text(report); !hung.empty()) return hung;
  if (report.logs_full) return "the acceptors' logs are full";
  std::size_t slow_disks = 0;
  for (const NodeReport& node : nodes) {
    if (!node.told.large_packets_lost_to.empty()) return "a path drops large packets (MTU)";
    slow_disks += node.told.has_slow_disk() ? 1 : 0;
  }
  if (slow_disks != 0 &&
      2 * acceptors_running(nodes) <= report.members.acceptors.size() + 2 * slow_disks) {
    return "the acceptors' disks are slow";
  }
  if (some_execute && report.partition_missing) {
    return "there is no replica for partition " + std::to_string(*report.partition_missing);
  }
  if (!report.coordinator && !report.members.acceptors.empty()) {
    return "there is no coordinator (leader)";
  }
  return "a test command was not executed within " + std::to_string(kProbeTimeout.count()) +
         " s (check for blocked traffic between the nodes, multicast included, or to this machine)";
}

/// A proxy cannot serve if the cluster does not, whatever it says about itself.
void correct_proxies(std::vector<NodeReport>& nodes) {
  for (NodeReport& node : nodes) {
    if (node.standing == NodeState::kServes) node.standing = NodeState::kWaits;
  }
}

}  // namespace

ClusterReport make_report(const Config& config, const ClusterAnswers& answers) {
  ClusterReport report;
  report.members =
      answers.members ? *answers.members : MemberList::of(ring_configuration(config.cluster));
  report.local_members = answers.local_members;
  report.refusals = answers.refusals;
  report.network_reached = answers.network_reached;
  for (const NodeAnswer& each : answers.nodes) {
    report.decided =
        std::max({report.decided, each.told.decided.value_or(0), each.told.position.value_or(0)});
  }
  std::vector<NodeReport>& nodes = report.nodes;
  for (const NodeAnswer& each : answers.nodes) nodes.push_back(report_node(each, answers, report));
  for (const auto& [name, members] : answers.local_members) report.memberships[name] = members.own;
  for (const NodeReport& node : nodes) {
    if (node.kind != NodeKind::kAcceptor || !node.has_status()) continue;
    // Those of other machines say less of the members, but the same of themselves.
    report.memberships.try_emplace(node.name, node.told.membership);
    if (node.standing != NodeState::kCoordinates) continue;
    report.coordinator = node.name;
    if (!node.told.log) continue;
    const std::string names = held_back_by(nodes, node.told.floor);
    report.floor = node.told.floor;
    report.floor_held_by = names.empty() ? "nobody" : names;
  }
  const std::size_t acceptors = report.members.acceptors.size();
  const bool ordered = config.cluster.mode != Mode::kClientServer;
  report.majority = !ordered || 2 * acceptors_running(nodes) > acceptors;
  report.logs_full = blocked_by_full_logs(nodes, acceptors);
  report.serves = !report.logs_full && std::any_of(nodes.begin(), nodes.end(), executes_now);
  add_node_findings(report, ordered);
  add_lost_state(report);
  add_pending_changes(report, config);
  // An acceptor that refuses this machine's questions may be serving everybody else.
  const bool any_refuses = std::ranges::any_of(answers.nodes, [](const NodeAnswer& node) {
    return node.kind == NodeKind::kAcceptor && !node.refusal.empty();
  });
  // The acceptors that share a core with a slow command come back by themselves.
  report.slow_command = std::ranges::any_of(
      answers.nodes, [](const NodeAnswer& node) { return node.told.slow_command; });
  if (!report.majority && answers.network_reached && !any_refuses && !report.slow_command) {
    report.advice = advice_without_majority(config.cluster, report);
  }
  const auto is_split = [](const ListedReplica& each) {
    return each.partitions != consensus::kAllPartitions;
  };
  if (partition_count(config.cluster) > 1 &&
      std::ranges::any_of(report.members.replicas, is_split)) {
    add_partitions(report, partition_count(config.cluster));
  }
  if (answers.probed && !report.serves) correct_proxies(report.nodes);
  add_stop_risks(report, config.cluster);
  report.summary = summarize_groups(config.cluster, report);
  if (!report.serves) {
    report.findings.push_back({Finding::Level::kOutage, "cluster", reason_for_not_serving(report)});
  }
  return report;
}

ClusterReport current_report(const Config& config) {
  const auto ask = [&config] {
    ClusterReport made =
        make_report(config, ask_cluster(config, std::chrono::seconds(1), Probing::kOn));
    std::erase_if(made.nodes, [](const NodeReport& node) {
      return node.standing == NodeState::kSilent && node.kind != NodeKind::kProxy &&
             !node.is_member();
    });
    return made;
  };
  ClusterReport report = ask();
  // What nodes say about themselves is up to 200 ms old, so it may contradict the probe.
  const bool outdated = report.serves && config.cluster.mode != Mode::kClientServer &&
                        (!report.coordinator || !report.majority);
  if (!outdated) return report;
  std::this_thread::sleep_for(std::chrono::milliseconds(250));
  return ask();
}

std::string pending_request_text(const Config& config, const std::string& acceptor,
                                 const PendingRequest& request) {
  const auto name_at = [&config](const std::string& address) {
    for (const NodeConfig& node : config.cluster.nodes) {
      if (dataplane::to_string(node.address) == with_host_name(address)) return node.name;
    }
    return address;
  };
  std::string text = "the " + request.kind;
  if (!request.leaving.empty()) text += " of " + name_at(request.leaving);
  if (!request.joining.empty())
    text += (request.leaving.empty() ? " of " : " by ") + name_at(request.joining);
  return text +
         " is pending, and later changes wait for it. To withdraw it, run this on the machine of " +
         acceptor + ": " + program_name() + " cluster cancel " + std::to_string(request.operation);
}

int unhealthy_exit_status(const ClusterReport& report) { return report.serves ? 4 : 5; }

std::size_t acceptors_running(const std::vector<NodeReport>& nodes) {
  return static_cast<std::size_t>(std::ranges::count_if(
      nodes, [](const NodeReport& node) { return node.is_member() && node.votes(); }));
}

std::size_t replicas_running(const std::vector<NodeReport>& nodes) {
  return static_cast<std::size_t>(std::ranges::count_if(nodes, [](const NodeReport& node) {
    return node.follows_order() || node.standing == NodeState::kStalled;
  }));
}

}  // namespace annulus::tools
