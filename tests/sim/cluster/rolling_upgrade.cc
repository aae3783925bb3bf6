#include "tests/sim/cluster/rolling_upgrade.h"

#include <algorithm>

#include "consensus/test_level.h"
#include "tests/sim/cluster/machines.h"

namespace annulus::sim {
namespace {

constexpr std::uint64_t kUpgradeOperation = 0x0b9ade00;

}  // namespace

consensus::VersionSupport RollingUpgrade::choose_release(std::uint32_t node,
                                                         bool can_be_restarted) {
  if (!plan_.has_next_release()) return {};
  const bool may_be_old =
      can_be_restarted && !plan_.is_founded_upgraded && world_.now() < plan_.upgrades_at;
  const bool is_new = !may_be_old || rng_.coin();
  if (is_new_[node] && !is_new) ++rollbacks_;
  is_new_[node] = is_new;
  if (!is_new) return {};
  return {.newest = consensus::Versions::at_level(consensus::kTestLevel)};
}

bool RollingUpgrade::is_raised() const {
  return machines_.members().versions.level() == consensus::kTestLevel;
}

bool RollingUpgrade::is_settled() const {
  if (!plan_.has_next_release() || is_raised()) return true;
  if (machines_.members().merge.is_under_way()) return true;
  for (const auto& [node, is_new] : is_new_) {
    if (!is_new) return true;
    if (node >= machines_.acceptor_count()) {
      if (machines_.learners[node - machines_.acceptor_count()].crashed) return true;
      continue;
    }
    const AcceptorMachine& machine = machines_.acceptors[node];
    if (machine.crashed || machine.node->failed() || machine.node->log_full()) return true;
  }
  return false;
}

void RollingUpgrade::count(std::map<std::string, std::uint64_t>& counters) const {
  counters["upgrade.rollbacks"] = rollbacks_;
  counters["upgrade.raised"] = is_raised() && !plan_.is_founded_upgraded ? 1 : 0;
  counters["upgrade.founded"] = is_raised() && plan_.is_founded_upgraded ? 1 : 0;
}

dataplane::PollResult RollingUpgrade::poll(Nanos now, std::uint32_t /*budget*/) {
  if (is_raised()) return {0, kNever};
  next_ = std::max(next_, plan_.upgrades_at);
  if (now < next_) return {0, next_};
  next_ = now + rng_.between(5, 15) * kMillisecond;
  if (may_restart_) restart_one(world_.now());
  const AcceptorMachine& asked = machines_.acceptors[rng_.below(machines_.acceptor_count())];
  // A node's clock may be ahead, and no node may go back once the upgrade is asked for.
  if (asked.crashed || world_.now() < plan_.upgrades_at) return {0, next_};
  (void)asked.node->pending_changes().add(
      {.operation = kUpgradeOperation,
       .verb = consensus::ChangeVerb::kUpgrade,
       .kind = consensus::JoinKind::kAcceptor,
       .versions = consensus::Versions::at_level(consensus::kTestLevel)});
  return {0, next_};
}

/// The cluster ignores a crash that it could not survive just now.
void RollingUpgrade::restart_one(Nanos now) {
  const auto old = std::ranges::find(is_new_, false, [](const auto& each) { return each.second; });
  if (old == is_new_.end()) return;
  const std::uint32_t node = old->first;
  const Nanos again = now + rng_.between(1, 4) * kMillisecond;
  const bool loses_votes = !plan_.durable && node < machines_.acceptor_count();
  world_.plan({.kind = FaultKind::kCrash, .start = now, .end = now, .a = node});
  world_.plan({.kind = loses_votes ? FaultKind::kRejoin : FaultKind::kRestart,
               .start = again,
               .end = again,
               .a = node});
}

}  // namespace annulus::sim
