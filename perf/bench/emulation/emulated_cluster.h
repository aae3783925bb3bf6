// The machines of one point of the emulation: the servers of `annulus init --device`, their disks,
// the clients and the network. A process can have only one, because it starts DPDK.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/background/page_toucher.h"
#include "node/simulation/world/host_clock.h"
#include "perf/bench/emulation/checked_load.h"
#include "perf/bench/emulation/emulated_server.h"
#include "perf/bench/emulation/limit_finder.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {

class EmulatedCluster {
 public:
  struct PlacedStage {
    std::string machine;
    const dataplane::Stage* stage = nullptr;
    std::uint32_t core = 0;
    std::size_t place = 0;  // among the stages of its core
  };

  explicit EmulatedCluster(const EmulationOptions& options);
  /// `directory` gets the secret.
  Status start(const std::string& directory);

  CoreRunner& runner() { return *runner_; }
  const std::vector<std::unique_ptr<CheckedLoad>>& loads() const { return loads_; }
  const std::vector<PlacedStage>& stages() const { return stages_; }
  const dataplane::Registry& registry() const { return registry_; }
  std::uint64_t packets_dropped() const { return network_.packets_dropped(); }
  /// Their order is the same in every call.
  std::vector<Resource> resources() const;
  /// Restarts the replica of the last server, whose counters then go to `registry`.
  Status restart_replica(dataplane::Registry& registry) {
    return servers_.back().restart_replica(emulated_cores_, registry);
  }
  /// Returns the figures of stages() since the last call. Real cores have none.
  std::vector<TurnFigures> take_turn_figures();
  /// Runs the cluster, which has no load, until the replicas have answered with their hashes.
  Status expect_equal_replicas();

 private:
  struct Core {
    std::string name;
    std::vector<dataplane::Stage*> stages;
  };

  Status expect_equal_group(std::size_t first_server);
  Status read_config(const std::string& directory);
  std::vector<tools::Server> client_machines() const;
  std::uint32_t dpdk_memory_mib() const;
  std::unique_ptr<CheckedLoad> make_native_load(std::uint32_t number,
                                                std::unique_ptr<dataplane::Transport> transport);
  EmulatedServer::Drives add_drives(const std::string& server);
  Status start_redis_clients();
  Status start_native_clients();
  void place(const std::string& machine_name, std::uint32_t machine,
             const std::vector<dataplane::Stage*>& stages);

  const EmulationOptions options_;
  const tools::ReservedPorts redis_ports_{EmulationOptions::kServersMax};
  tools::Config config_;
  dataplane::Registry registry_;
  ThreadTimer timer_;
  EmulatedCores emulated_cores_{timer_};
  const sim::SimHostClock emulated_clock_{[this] { return emulated_cores_.now(); }};
  const consensus::HostClock* clock_ = &emulated_clock_;  // of all machines
  EmulatedNetwork network_;
  std::vector<std::string> linked_machines_;                  // by link
  std::deque<std::pair<std::string, EmulatedDrive>> drives_;  // with their names
  std::deque<EmulatedServer> servers_;
  std::vector<std::unique_ptr<CheckedLoad>> loads_;
  std::vector<Core> cores_;
  std::vector<PlacedStage> stages_;
  std::unique_ptr<CoreRunner> real_cores_;
  CoreRunner* runner_ = &emulated_cores_;
  dataplane::PageToucher page_toucher_;  // It is a real thread, as in a server.
};

}  // namespace annulus::bench
