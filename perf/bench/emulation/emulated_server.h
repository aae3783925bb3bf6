// One server of the emulation, which production's assembly makes: the automatic layout, the port,
// the secret, the links and the nodes. It has no threads, no telemetry and no watchdogs.
#pragma once

#include <memory>
#include <vector>

#include "node/assembly/local_channels.h"
#include "node/assembly/node.h"
#include "perf/bench/emulation/emulated_disk.h"
#include "perf/bench/emulation/emulated_network.h"
#include "perf/bench/emulation/emulation.h"

namespace annulus::bench {

class EmulatedServer {
 public:
  EmulatedServer(const tools::Config& config, tools::Server server, const EmulationOptions& options,
                 const consensus::HostClock& clock);

  /// These two are known before it starts.
  dataplane::DpdkConfig port() const;
  std::uint32_t roles() const;

  /// A node whose drive is null has no disk.
  struct Drives {
    EmulatedDrive* log = nullptr;
    EmulatedDrive* state = nullptr;
  };
  /// Opens the port and makes the nodes. DPDK reserves `dpdk_memory_mib` if this is the first port
  /// of the process.
  Status start(EmulatedNetwork& network, const Drives& drives, std::uint32_t dpdk_memory_mib,
               dataplane::Registry& registry);
  /// Gives the cores of its replica to a new one, which starts from the same disk.
  Status restart_replica(EmulatedCores& cores, dataplane::Registry& registry);

  const std::string& name() const { return server_.name; }
  std::vector<std::vector<dataplane::Stage*>> stages_by_core() const {
    return cores_->stages_by_core();
  }
  statemachine::Engine& engine() { return *engine_; }

 private:
  Status open_port(EmulatedNetwork& network, std::uint32_t dpdk_memory_mib);
  Status start_node(std::size_t index, dataplane::Registry& registry);

  tools::Config config_;  // with this server's layout
  const tools::Server server_;
  const dataplane::Host host_;
  const consensus::HostClock& clock_;
  tools::Server with_threads_;
  const consensus::Configuration members_ = tools::ring_configuration(config_.cluster);
  const consensus::Configuration client_members_ = tools::client_configuration(config_.cluster);
  tools::TransportStages transport_stages_{config_.process};
  tools::Transports tools_;  // They keep the port open for `channels_`.
  tools::LocalChannels channels_;
  tools::Transports transports_;  // by node of `with_threads_`
  Drives drives_;
  std::shared_ptr<dataplane::Mapping> state_file_;
  std::vector<std::unique_ptr<tools::Node>> nodes_;  // as in `server_`, and then restarted ones
  std::unique_ptr<tools::Cores> cores_;              // They are planned, and never started.
  statemachine::Engine* engine_ = nullptr;
};

}  // namespace annulus::bench
