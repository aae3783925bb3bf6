// The three acceptors and three replicas of a simulated run, each on a host with a disk. Their
// windows, logs and checkpoints are small, so that a short run fills them.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "node/assembly/node.h"
#include "node/simulation.h"
#include "node/simulation/run_history.h"
#include "node/simulation/world/disk.h"
#include "node/simulation/world/worker_turns.h"
#include "node/simulation/world/world.h"

namespace annulus::tools {

class SimulatedNodes {
 public:
  static constexpr std::uint64_t kCluster = 0x5e41ce;
  static constexpr std::uint32_t kFrameBytes = 8'972;
  /// The first hosts of the world are the acceptors, and the next ones the replicas.
  static constexpr std::uint32_t kAcceptors = 3;
  static constexpr std::uint32_t kReplicas = 3;
  static constexpr std::uint32_t kHosts = kAcceptors + kReplicas;

  /// Attaches the hosts to an empty world, and starts none of them. What happens to them is counted
  /// in `report`.
  SimulatedNodes(sim::World& world, const consensus::HostClock& clock, ServiceFactory services,
                 RunHistory& history, SimulationReport& report);
  ~SimulatedNodes();

  /// Starts the nodes that do not run, with what their disks hold.
  void start_all();
  void on_fault(const sim::Fault& fault);

  const consensus::Configuration& members() const { return members_; }
  /// The world's stage of each replica's first worker.
  const std::vector<std::uint32_t>& engine_stages() const { return engine_stages_; }

  // These two need all nodes to be running.
  bool have_executed_all() const;
  const statemachine::Service& service(std::uint32_t replica) const;

 private:
  class DeliveryRecorder;
  struct Host {
    std::shared_ptr<sim::Platter> platter;
    std::unique_ptr<dataplane::Transport> transport;  // It is null while the host is down.
    sim::SimDisk* disk = nullptr;                     // The node owns it.
    std::unique_ptr<DeliveryRecorder> recorder;
    std::unique_ptr<Node> node;
    const statemachine::Service* service = nullptr;  // The node owns it.
    std::deque<sim::WorkerTurns> turns;
    std::uint64_t starts = 0;
  };

  void start(std::uint32_t host, recovery::StartFrom from = recovery::StartFrom::kBestRoot);
  void adjust_acceptor(consensus::AcceptorNodeOptions& options);
  void adjust_replica(std::uint32_t host, ReplicaNodeOptions& options);
  void add_stages(std::uint32_t host);
  void crash(std::uint32_t host);
  void stop(std::uint32_t host);

  sim::World& world_;
  const consensus::HostClock& clock_;
  const ServiceFactory services_;
  const std::vector<ServiceVersions> versions_;
  RunHistory& history_;
  SimulationReport& report_;
  const ClusterConfig cluster_;  // Its nodes are in the order of the hosts.
  const consensus::Configuration members_;
  std::vector<std::uint32_t> engine_stages_;
  std::array<Host, kHosts> hosts_;
};

}  // namespace annulus::tools
