#include "tests/sim/faults/abandoned_merge.h"

#include "consensus/membership/pending_changes.h"

namespace annulus::sim {
namespace {

/// By then the coordinator has noticed that an idle replica has left or returned.
constexpr Nanos kAbsenceNoticedAfter = 250 * kMillisecond;

}  // namespace

bool has_abandoned_merge(const ClusterPlan& plan) {
  return plan.divided() && plan.merges_at == 0 && (!plan.durable || plan.checkpoints);
}

void run_abandoned_merge(World& world, const ClusterPlan& plan, Hosts& hosts) {
  Machines& machines = hosts.machines();
  AcceptorMachine& asked = machines.acceptors[hosts.rng().below(machines.acceptors.size())];
  if (!asked.is_healthy()) return;
  consensus::Change merge{.operation = hosts.rng().next() | 1U,
                          .verb = consensus::ChangeVerb::kMove,
                          .kind = consensus::JoinKind::kReplica,
                          .partitions = plan.merge().givers};
  std::vector<std::uint32_t> ends;
  for (std::uint32_t i = 0; i < machines.replica_count(); ++i) {
    const consensus::PartitionMask held = machines.members().learners[i].partitions;
    if (held == plan.merge().takers) merge.takers |= 1U << i;
    if (plan.merge().involves(held)) ends.push_back(machines.learners[i].transport->index());
  }
  if (judge(machines.members(), merge) != consensus::ChangeVerdict::kAllowed) return;
  const auto begins_within = [&](Nanos time) {
    return world.run([&] { return machines.members().merge.number != 0; }, world.now() + time);
  };
  const std::uint32_t absent = ends[hosts.rng().below(ends.size())];
  for (std::uint32_t to = 0; to < world.network().ends(); ++to) {
    world.network().link(absent, to).loss_ppm = 1'000'000;
  }
  begins_within(kAbsenceNoticedAfter);
  world.trace().note(world.now(), "an operator asks for a merge while a replica is cut off");
  (void)asked.node->pending_changes().add(merge);
  if (begins_within(consensus::kRequestLifetime + consensus::kUnrepeatedRequestLifetime)) return;
  world.heal();
  if (begins_within(kAbsenceNoticedAfter)) {
    world.failure().set("members: a merge has begun after its operator had given up");
  }
}

}  // namespace annulus::sim
