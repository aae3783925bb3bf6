#include "node/server/health/node_waits.h"

#include <algorithm>

#include "consensus/rules.h"
#include "dataplane/result.h"

namespace annulus::tools {
namespace {

/// One reason why a node may wait.
struct WaitRule {
  enum class Scope : std::uint8_t {
    kEveryNode,
    kAcceptor,
    kReplica,  // only if it follows the order of acceptors
    kProxy,
  };

  bool covers(const NodeSnapshot& node) const {
    if (scope == Scope::kAcceptor) return node.kind == NodeKind::kAcceptor;
    if (scope == Scope::kReplica) return node.kind == NodeKind::kReplica && node.is_ordered;
    return scope == Scope::kEveryNode || node.kind == NodeKind::kProxy;
  }

  Scope scope;
  bool (*holds)(const NodeSnapshot& node);
  const char* text;
  std::string (*details)(const NodeSnapshot& node) = nullptr;  // They follow the text.
};

bool hears_no_coordinator(const NodeSnapshot& node) {
  return node.figures.order.coordinator == consensus::kNoNode;
}

/// After its start, a replica must execute what had been decided by then. Later only the delivery
/// counts, because an instance need not have commands for this replica.
std::uint64_t instances_left(const NodeSnapshot& node) {
  const NodeFigures& figures = node.figures;
  const std::uint64_t position =
      node.recovery.has_replayed ? figures.order.delivered : figures.execution.instance;
  return figures.order.decided - std::min(position, figures.order.decided);
}

std::string left_behind_reason(const NodeSnapshot& /*node*/) {
  return ", because it is slower than the cluster: check its network link, its disk and its CPUs, "
         "or lower the rate of writes";
}

/// The first row that holds is the answer, so a cause must come before its consequences.
constexpr WaitRule kWaitRules[] = {
    // A slow command can silence the node's core, and would then be mistaken for missing peers.
    {WaitRule::Scope::kEveryNode,
     [](const NodeSnapshot& node) { return node.figures.slow_command.has_value(); },
     "has been executing ",
     [](const NodeSnapshot& node) {
       const NodeFigures::SlowCommand& command = *node.figures.slow_command;
       return command.name + " for " + std::to_string(command.running_ms / 1'000) +
              " s; see \"A slow command\" in the manual";
     }},
    {WaitRule::Scope::kAcceptor,
     [](const NodeSnapshot& node) {
       return node.acceptor->membership.standing == NodeState::kJoining;
     },
     "waits to be admitted"},
    {WaitRule::Scope::kEveryNode,
     [](const NodeSnapshot& node) { return node.is_ordered && !node.contacts.has_majority; },
     "waits for a majority of the acceptors: it hears ",
     [](const NodeSnapshot& node) {
       return std::to_string(node.contacts.acceptors_heard) + " of " +
              std::to_string(node.contacts.acceptors);
     }},

    {WaitRule::Scope::kAcceptor,
     [](const NodeSnapshot& node) {
       return node.acceptor->membership.standing == NodeState::kMajorityLost;
     },
     "cannot be admitted: too many acceptors have lost their votes"},
    {WaitRule::Scope::kAcceptor, [](const NodeSnapshot& node) { return node.figures.disk_hangs(); },
     "waits for its disk"},
    {WaitRule::Scope::kAcceptor,
     [](const NodeSnapshot& node) { return node.acceptor->doubts_copied_log; },
     "has a copied log, which may lack votes, and waits for the other acceptors: start them all, "
     "or see \"Losing a majority\" in the manual"},
    {WaitRule::Scope::kAcceptor,
     [](const NodeSnapshot& node) { return !node.acceptor->membership.settled; },
     "waits to learn what was decided before it joined"},
    {WaitRule::Scope::kAcceptor, [](const NodeSnapshot& node) { return node.log.stays_full; },
     "waits for free space in its log"},
    {WaitRule::Scope::kAcceptor, hears_no_coordinator, "waits for an acceptor that coordinates"},

    {WaitRule::Scope::kReplica, hears_no_coordinator, "waits for an acceptor that coordinates"},
    {WaitRule::Scope::kReplica, [](const NodeSnapshot& node) { return !node.has_worker_run; },
     "is starting"},
    {WaitRule::Scope::kReplica, [](const NodeSnapshot& node) { return node.recovery.gets_nothing; },
     "lacks its state, and no replica provides it: start a replica that has it"},
    {WaitRule::Scope::kReplica,
     [](const NodeSnapshot& node) {
       return node.figures.order.is_falling_behind && node.figures.lacks_state();
     },
     "recovers its state, but is left behind", left_behind_reason},
    {WaitRule::Scope::kReplica,
     [](const NodeSnapshot& node) { return node.figures.order.is_falling_behind; },
     "is left behind", left_behind_reason},
    {WaitRule::Scope::kReplica, [](const NodeSnapshot& node) { return node.figures.lacks_state(); },
     "recovers its state",
     [](const NodeSnapshot& node) {
       return node.recovery.progress.empty() ? "" : ": " + node.recovery.progress;
     }},
    {WaitRule::Scope::kReplica,
     [](const NodeSnapshot& node) { return node.figures.order.is_history_unconfirmed; },
     "checks its state against the acceptors' logs"},
    {WaitRule::Scope::kReplica,
     [](const NodeSnapshot& node) { return node.figures.checkpoints.is_owed; },
     "has its state in memory only: keep the other replicas' disks until it has written a "
     "checkpoint"},
    {WaitRule::Scope::kReplica,
     [](const NodeSnapshot& node) {
       return !node.recovery.has_replayed || instances_left(node) > kCaughtUpLagMax;
     },
     "catches up: ",
     [](const NodeSnapshot& node) {
       return std::to_string(instances_left(node)) + " instances are left";
     }},

    // A proxy opens its sessions with commands, so an answer shows that commands are executed.
    {WaitRule::Scope::kProxy,
     [](const NodeSnapshot& node) { return !node.figures.proxy.has_had_answer; },
     "waits for a replica's answer"},
    {WaitRule::Scope::kProxy, [](const NodeSnapshot& node) { return !node.figures.proxy.is_ready; },
     "waits until it can get commands ordered"},
};

}  // namespace

std::string node_waits(const NodeSnapshot& node) {
  CHECK(node.acceptor.has_value() == (node.kind == NodeKind::kAcceptor));
  for (const WaitRule& rule : kWaitRules) {
    if (!rule.covers(node) || !rule.holds(node)) continue;
    return rule.text + (rule.details != nullptr ? rule.details(node) : "");
  }
  return "";
}

}  // namespace annulus::tools
