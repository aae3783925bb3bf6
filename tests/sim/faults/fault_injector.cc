#include "tests/sim/faults/fault_injector.h"

#include <algorithm>
#include <string>

namespace annulus::sim {

FaultInjector::FaultInjector(World& world, const ClusterPlan& plan, Hosts& hosts,
                             Operator& the_operator)
    : world_(world),
      plan_(plan),
      hosts_(hosts),
      machines_(hosts.machines()),
      operator_(the_operator),
      transfers_([this](const Fault& fault, consensus::NodeId asked, std::uint32_t asking) {
        lose_source(fault, asked, asking);
      }) {
  hosts.add_observer(transfers_);
}

void FaultInjector::on_fault(const Fault& fault) {
  switch (fault.kind) {
    case FaultKind::kCrash:
      if (may_crash(fault.a)) hosts_.crash(fault.a, fault.amount);
      return;
    case FaultKind::kRejoin:
      if (may_lose(fault.a)) hosts_.rejoin(fault.a);
      return;
    case FaultKind::kElection:
      return machines_.acceptors[fault.a].crashed ? void() : start_election(fault);
    case FaultKind::kRestart:
      return hosts_.restart(fault.a);
    case FaultKind::kPowerCut:
      for (std::uint32_t node = 0; node < machines_.node_ends(); ++node)
        hosts_.crash(node, fault.amount);
      return;
    case FaultKind::kDiskDamage:
      hosts_.protocol().set_damaged(fault.a);
      return machines_.acceptors[fault.a].platter->damage(fault.amount);
    case FaultKind::kSourceLost:
      return transfers_.arm(fault);
    case FaultKind::kAddAcceptor:
    case FaultKind::kRemoveAcceptor:
    case FaultKind::kRemoveReplica:
      return operator_.request(fault);
    case FaultKind::kDiskFailure:
      if (plan_.faulty_checkpoints) {
        machines_.learners[fault.a % machines_.learners.size()].platter->fail_writes(fault.amount);
      }
      return machines_.acceptors[fault.a].platter->fail_writes(fault.amount);
    default:
      return;
  }
}

/// In one of three cases the winner hands over at once, as if its server were to stop.
void FaultInjector::start_election(const Fault& fault) {
  using consensus::Preference;
  consensus::AcceptorNode& node = *machines_.acceptors[fault.a].node;
  node.start_election();
  node.handover().set_preference(fault.start % 3 == 0 ? Preference::kDeclines : Preference::kNone);
}

/// Without disks, a majority of acceptors must keep their votes and one replica must keep the
/// state.
bool FaultInjector::may_crash(std::uint32_t node) const {
  if (plan_.durable) return true;  // logs keep everything
  if (node < machines_.acceptors.size()) return operator_.has_majority_without(node);
  const std::size_t learner = node - machines_.acceptors.size();
  return learner >= machines_.learners.size() || operator_.is_replaceable(learner);
}

/// Whether an acceptor that is down may come back without its votes. With disks, it may only if all
/// other members are healthy.
bool FaultInjector::may_lose(std::uint32_t acceptor) const {
  if (!machines_.acceptors[acceptor].crashed) return false;
  if (!plan_.durable) return true;
  for (std::uint32_t i = 0; i < machines_.acceptors.size(); ++i) {
    const AcceptorMachine& other = machines_.acceptors[i];
    if (i == acceptor || !machines_.is_member(machines_.members(), i)) continue;
    if (!other.is_healthy() || other.node->epoch() != machines_.newest_epoch()) return false;
  }
  return acceptor == plan_.damaged;
}

/// Crashes, pauses or cuts off the source of a state transfer that is half done.
void FaultInjector::lose_source(const Fault& fault, consensus::NodeId asked, std::uint32_t asking) {
  std::uint32_t learner = 0;
  while (learner < machines_.learners.size() && machines_.bootstrap().learners[learner].id != asked)
    ++learner;
  if (learner == machines_.learners.size() || machines_.learners[learner].crashed) return;
  const std::uint32_t node = machines_.acceptor_count() + learner;
  const Nanos now = world_.now();
  const Nanos silent = now + hosts_.rng().between(520, 700) * kMillisecond;
  const auto nodes = machines_.returning_nodes();
  const bool returns = std::find(nodes.begin(), nodes.end(), node) != nodes.end();
  world_.trace().note(now, "the state of replica " + std::to_string(learner) + " is midway");
  if (fault.a < 2 && returns && may_crash(node)) {
    hosts_.crash(node, 0);
    const Nanos again = fault.a == 0 ? silent : now + hosts_.rng().between(1, 20) * kMillisecond;
    world_.plan({.kind = FaultKind::kRestart, .start = again, .end = again, .a = node});
    return;
  }
  machines_.learners[learner].silent_until = silent;
  if (fault.a == 2) {
    world_.plan({.kind = FaultKind::kPause, .start = now, .end = silent, .a = node});
  } else {
    world_.plan({.kind = FaultKind::kPartition,
                 .start = now,
                 .end = silent,
                 .amount = kAllFrames,
                 .from = EndSet{1} << machines_.learners[learner].transport->index(),
                 .to = EndSet{1} << asking});
  }
}

}  // namespace annulus::sim
