// The simulator's liveness mode, after TigerBeetle's. It disturbs a cluster, heals only a majority
// of the servers (the core), and requires that writes succeed while all other faults last. A server
// is the acceptor, the replica and the client with the same index. run.cc calls it, and afterwards
// heals everything and runs the usual checks.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "tests/sim/cluster/cluster.h"

namespace annulus::sim {

ClusterPlan draw_liveness_plan(Rng& rng);
LoadPlan liveness_load(const ClusterPlan& plan);

class LivenessScenario {
 public:
  /// All references outlive it.
  LivenessScenario(World& world, Cluster& cluster, const ClusterPlan& plan, Rng rng);

  /// Reports an outage as the world's failure. It returns with all disks working.
  void run();

 private:
  using Servers = std::vector<std::uint32_t>;

  void leave_behind(const Servers& laggards);
  void slow_down_disks();
  void disturb();
  void cut_power();
  void choose_core();
  void break_server(std::uint32_t server);
  void require_writes();
  Nanos outage_max(const Servers& servers) const;

  /// Keeps a command of each busy client outstanding. Returns whether `done` said so in time.
  bool run_until(const std::function<bool()>& done, Nanos limit);
  void run_for(Nanos duration);
  void set_cut(std::uint32_t from, std::uint32_t to, bool is_cut);
  void set_isolated(std::uint32_t server, bool is_isolated);
  bool is_connected(std::uint32_t a, std::uint32_t b) const;
  void crash(std::uint32_t server);
  void restart(std::uint32_t server);
  std::vector<Platter*> disks_of(std::uint32_t server) const;
  std::optional<std::uint32_t> coordinator() const;
  Servers shuffled_servers();
  void note(std::uint32_t server, const std::string& text);

  World& world_;
  Cluster& cluster_;
  const ClusterPlan& plan_;
  Machines& machines_;
  Rng rng_;
  const std::uint32_t servers_;
  std::vector<LinkQuality> links_;  // by sending end, then by receiving end
  Servers busy_;                    // Their clients submit commands.
  Servers core_;
  Nanos think_time_ = 0;
  Nanos next_command_at_ = 0;
  std::uint64_t lag_ = 0;  // instances that some servers have missed
};

}  // namespace annulus::sim
