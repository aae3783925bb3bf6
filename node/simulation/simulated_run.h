// One run of simulate(): a new cluster, its clients and the faults that one seed decides.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "node/simulation/recording_client.h"
#include "node/simulation/simulated_nodes.h"
#include "node/simulation/world/host_clock.h"

namespace annulus::tools {

class SimulatedRun {
 public:
  /// The seed is that of `report`, in which the run also counts its faults.
  SimulatedRun(const ServiceMaker& maker, const SimulationOptions& options,
               SimulationReport& report);

  /// Sends the commands under faults, and then lets the cluster come to rest. Returns what stopped
  /// it before that, or "".
  std::string run();

  const RunHistory& history() const { return history_; }
  const SimulatedNodes& nodes() const { return nodes_; }

 private:
  void start_clients();
  Nanos plan_faults();
  void plan_commands(Nanos duration);
  void plan(std::uint32_t client, Nanos at, std::string body);
  bool wait_for_rest();

  const ServiceMaker& maker_;
  const SimulationOptions& options_;
  SimulationReport& report_;
  sim::World world_;
  sim::Rng rng_;
  sim::SimHostClock clock_{[this] { return world_.now(); }};
  std::shared_ptr<const statemachine::RoutingServices> routing_;
  RunHistory history_;
  SimulatedNodes nodes_;
  std::vector<std::unique_ptr<dataplane::Transport>> transports_;
  std::deque<RecordingClient> clients_;
  std::string last_command_;
};

}  // namespace annulus::tools
