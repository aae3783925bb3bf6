// Starts, crashes and restarts the machines of a simulated cluster, with their transports and
// disks, and tells the checkers about it. Whether a crash is survivable is for the caller to
// decide.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "node/simulation/world/world.h"
#include "recovery/recovery_roles.h"
#include "tests/sim/checkers/delivery_checker.h"
#include "tests/sim/checkers/protocol_checker.h"
#include "tests/sim/cluster/cluster_plan.h"
#include "tests/sim/cluster/machines.h"
#include "tests/sim/cluster/rolling_upgrade.h"
#include "tests/sim/faults/foreigner.h"
#include "tests/sim/faults/wrong_clocks.h"

namespace annulus::sim {

using NamedCounts = std::map<std::string, std::uint64_t>;

class Hosts {
 public:
  /// Starts all machines. The world and the plan outlive this object.
  Hosts(World& world, const ClusterPlan& plan, const LoadPlan& load, Rng rng);

  /// Of the frames that the node sends in its last turn, only `frames_left` leave.
  void crash(std::uint32_t node, std::uint32_t frames_left);
  /// Starts an acceptor from its disk, or a replica, if it is down and may come back.
  void restart(std::uint32_t node);
  /// Starts an acceptor without its memory or disk. It asks to be admitted under a new identity.
  void rejoin(std::uint32_t acceptor);
  /// Ends all disk faults. In a durable cluster it also restarts every node that is down.
  void heal();
  bool is_healed() const { return healed_; }
  /// Connects a further machine to the network, before the links are set.
  std::unique_ptr<NodeTransport> attach(const Endpoint& endpoint, std::uint32_t buffers);
  /// The observer outlives the last turn of the cluster.
  void add_observer(NetworkObserver& observer) { observers_.push_back(&observer); }
  /// Adds what the machines and the checkers have counted outside the registry.
  void count(NamedCounts& counters) const;

  const Machines& machines() const { return machines_; }
  Machines& machines() { return machines_; }
  ProtocolChecker& protocol() { return checker_; }
  DeliveryChecker& deliveries() { return deliveries_; }
  const DeliveryChecker& deliveries() const { return deliveries_; }
  const RollingUpgrade& upgrade() const { return upgrade_; }
  RollingUpgrade& upgrade() { return upgrade_; }
  dataplane::Registry& registry() { return registry_; }
  const History& history() const { return history_; }
  /// The operator and the faults draw from this generator too.
  Rng& rng() { return rng_; }

  /// The numbers of nodes and stages with which faults are planned.
  struct Layout {
    std::uint32_t nodes = 0;
    std::uint32_t stages = 0;
    std::vector<std::uint32_t> executing_stages;  // the first worker of each replica
  };
  const Layout& layout() const { return layout_; }

 private:
  void add_acceptors();
  void add_learners();
  void add_clients(const LoadPlan& load);
  void add_raw_clients(const LoadPlan& load);
  std::unique_ptr<NodeTransport> transport_of(std::uint32_t end, std::uint32_t buffers);
  void start_acceptor(std::uint32_t acceptor, consensus::AcceptorNodeOptions options);
  void start_learner(std::uint32_t learner, std::uint32_t node, recovery::StartFrom start = {});
  void add_platter(std::uint32_t acceptor, std::uint64_t incarnation);
  bool open_log(std::uint32_t acceptor);
  std::optional<recovery::OpenedFile> open_checkpoints(std::uint32_t learner,
                                                       const recovery::StoreOptions& options);
  void remove_counters(const std::string& node);
  void destroy_acceptor(std::uint32_t acceptor);
  void restart_acceptor(std::uint32_t acceptor);
  void restart_learner(std::uint32_t learner, recovery::StartFrom start = {});
  void on_fallback(std::uint32_t learner, recovery::StartFrom start);

  World& world_;
  const ClusterPlan& plan_;
  Rng rng_;
  Rng network_rng_;  // It is separate so that the kind of network changes no other draw.
  std::unique_ptr<Intruder> intruder_;
  std::vector<NetworkObserver*> observers_;
  dataplane::Registry registry_;
  History history_;
  SimHostClock right_clock_{[this] { return world_.now(); }};
  std::unique_ptr<WrongClocks> clocks_;  // It is null if the clients keep no time.
  Machines machines_;
  ProtocolChecker checker_;
  DeliveryChecker deliveries_;
  RollingUpgrade upgrade_;
  std::unique_ptr<SimTransport> foreign_transport_;
  std::unique_ptr<Foreigner> foreigner_;
  NamedCounts counted_;  // by nodes before they restarted
  Layout layout_;
  bool healed_ = false;
};

}  // namespace annulus::sim
