// Two releases in one simulated cluster: today's, and one that has consensus::kTestLevel. Nodes go
// back and forth between them as faults restart them. From ClusterPlan::upgrades_at on, an operator
// restarts those that still run the old one, and asks for the upgrade all the while.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "consensus/versions.h"
#include "dataplane/stage.h"
#include "node/simulation/world/rng.h"

namespace annulus::sim {

struct ClusterPlan;
class Machines;
class World;

class RollingUpgrade final : public dataplane::Stage {
 public:
  /// All arguments outlive it.
  RollingUpgrade(const Machines& machines, const ClusterPlan& plan, World& world, Rng rng)
      : machines_(machines), plan_(plan), world_(world), rng_(rng) {}

  /// Chooses the release with which an acceptor or replica starts now. One that the operator could
  /// not restart later always gets the new one.
  consensus::VersionSupport choose_release(std::uint32_t node, bool can_be_restarted);
  /// No node is restarted from now on.
  void end_restarts() { may_restart_ = false; }
  /// False if the level has not been raised, although nothing stands in the way.
  bool is_settled() const;
  void count(std::map<std::string, std::uint64_t>& counters) const;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "upgrade"; }

 private:
  bool is_raised() const;
  void restart_one(Nanos now);

  const Machines& machines_;
  const ClusterPlan& plan_;
  World& world_;
  Rng rng_;
  std::map<std::uint32_t, bool> is_new_;  // by node, as of its last start
  std::uint64_t rollbacks_ = 0;
  bool may_restart_ = true;
  Nanos next_ = 0;
};

}  // namespace annulus::sim
