// The general experiment: a cluster under generated load, measured after a warm-up, with every
// reply checked and the replicas' state hashes compared at the end.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/result.h"
#include "node/cluster.h"
#include "node/config.h"
#include "perf/bench/harness/counter_values.h"
#include "perf/bench/load/load.h"
#include "perf/bench/report.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::tools {
class LocalServers;
}

namespace annulus::bench {

struct WorkloadOptions {
  std::string experiment = "workload";
  std::string label;
  LoadOptions load;
  std::uint32_t batch = 50;
  std::uint32_t batch_bytes = 56'000;
  std::uint32_t acceptors = 3;
  std::uint32_t replicas = 2;  // of each partition
  std::uint32_t partitions = 1;
  std::uint32_t workers = 0;  // of each replica; 0 divides the CPUs among the replicas
  bool compress = false;      // batches
  std::string reads = "ordered";
  bool speculation = true;
  std::string speculate_writes = "auto";
  /// "local" is an embedded cluster; "udp" and "memif" are three server processes.
  std::string transport = "local";
  std::uint32_t mtu = 0;  // 0: 65,535 over "local", 1,500 otherwise
  tools::Mode mode = tools::Mode::kSmr;
  tools::Durability durability = tools::Durability::kMemory;
  std::string directory = ".";         // with disk: where the logs are while it runs
  std::string checkpoint_directory{};  // in one process; empty means beside the logs
  std::uint32_t log_mb = 2'048;        // of each acceptor
  consensus::Dissemination dissemination = consensus::Dissemination::kMulticast;
  std::uint32_t cores = 0;  // CPUs for cluster and load; 0: all there are
  double seconds = 5;
  double warmup = 2;
  Nanos deadline = 5 * kSecond;  // of a command; one that passes it makes the run void
  /// Latency figures leave out commands during which a core stood still (CoreLoop::stalls); those
  /// of all commands are beside them.
  bool separate_stalls = false;
  bool checkpoints = true;  // see ClusterOptions; only with the transport "local"
  bool secret = false;      // with server processes only
  bool encrypt = false;
};

/// The conditions of a measurement, for Result::config.
std::map<std::string, std::string> describe(const WorkloadOptions& options, const Mix& mix);

/// What one node has counted.
struct NodeCounts {
  std::uint64_t cycles = 0;  // in turns of its stages that did work
  std::uint64_t tx_frames = 0;
  std::uint64_t rx_frames = 0;
  std::uint64_t tx_bytes = 0;
  std::uint64_t rx_bytes = 0;
  std::uint64_t proposals = 0;  // as the coordinator
};

/// What cluster and load had counted at some moment, or within some time.
struct Reading {
  Nanos time = 0;
  Nanos cpu_time = 0;  // of all processes
  std::uint64_t commands = 0;
  std::uint64_t scanned = 0;
  std::uint64_t wire_bytes = 0;  // sent by clients and nodes; once each by multicast
  std::uint64_t log_bytes = 0;
  std::uint64_t log_groups = 0;
  std::uint64_t log_accepts = 0;
  std::uint64_t upkeep_cycles = 0;
  std::uint64_t executed = 0;        // commands, by all replicas together
  std::uint64_t answered_early = 0;  // those of them that were speculated and then decided
  std::uint64_t rolled_back = 0;
  std::map<std::string, std::uint64_t> cycles;  // useful ones, by role
  dataplane::Histogram::Snapshot latency;
  dataplane::Histogram::Snapshot stalled_latency;
  dataplane::Histogram::Snapshot stalls;
  std::map<std::string, NodeCounts> nodes;  // by name

  Reading since(const Reading& earlier) const;
};

/// A cluster and the load on it. Call create(), then measurements with nothing outstanding between
/// them, and then finish().
class Rig {
 public:
  /// Starts the cluster, inserts every record once, and comes to rest.
  static annulus::Result<std::unique_ptr<Rig>> create(const WorkloadOptions& options);
  Rig(const Rig&) = delete;
  Rig& operator=(const Rig&) = delete;
  ~Rig();

  /// The mix for warm-up and measurement; then comes to rest.
  annulus::Result<Result> measure(const Mix& mix);
  /// Like measure(), at another rate (0: closed loop) and with at most that many commands
  /// outstanding.
  annulus::Result<Reading> count(double rate, std::uint32_t outstanding_max);
  /// See Load::set_windows().
  void set_windows(SpeculationWindows* windows) { load_.set_windows(windows); }
  /// For experiments that do something meanwhile: the load runs until rest().
  Status run(double rate);
  Status rest();
  std::uint64_t commands_done() const { return load_.counters()[LoadCounter::kCommands].get(); }
  /// These two need the transport "local".
  tools::Cluster& cluster() { return *cluster_; }
  Reading reading() const;
  /// Needs the transport "udp" or "memif".
  const tools::LocalServers& servers() const { return *servers_; }
  /// The figures of the time in which that was counted.
  Result result_of(const Reading& counted) const { return result_of(options_.load.mix, counted); }

  /// Compares the replicas' states and ends all threads. Puts the verdict into `result`.
  Status finish(Result& result);
  /// Like finish(), but fails if the states differ.
  Status finish();

 private:
  explicit Rig(const WorkloadOptions& options);
  Status link_checkpoint_directories(std::uint32_t replicas);
  Status start_embedded();
  Status start_servers();
  Status load();
  void adjust_client(statemachine::ClientOptions& client) const;
  /// A reading over any transport. Fails if a server does not answer.
  annulus::Result<Reading> fetch_reading() const;
  /// `registry` is this process's own; `values` are those of the whole cluster.
  Reading reading_of(const dataplane::Registry& registry, const CounterValues& values) const;
  /// Runs the load as it is set through warm-up and measurement; then comes to rest.
  annulus::Result<Reading> run_and_count();
  /// Waits until nothing is outstanding. Fails if that takes longer, or a reply was wrong.
  Status come_to_rest(double seconds) const;
  Result result_of(const Mix& mix, const Reading& counted) const;

  const WorkloadOptions options_;
  std::optional<tools::ScratchDirectory> scratch_;
  std::optional<tools::ScratchDirectory> checkpoint_scratch_;
  Load load_;  // the cluster polls it and goes first
  std::unique_ptr<tools::Cluster> cluster_;
  std::unique_ptr<tools::LocalServers> servers_;  // in place of cluster_
};

/// All of it: load, measure, finish.
annulus::Result<Result> run_workload(const WorkloadOptions& options);

/// One result for each variant of a workload.
using Round = std::vector<Result>;
/// Runs every variant once in each round. Each goes first in turn, so that a machine that slows
/// down does not count against one of them.
annulus::Result<std::vector<Round>> run_rounds(const std::vector<WorkloadOptions>& variants,
                                               std::uint32_t rounds);
/// The last result of a variant, with the medians of its rate, p50 and p99 over all rounds.
Result median_result(const std::vector<Round>& rounds, std::size_t variant);
/// How the figure of a variant compares with that of the first variant in the same round.
template <typename Figure>
Spread ratio_to_first(const std::vector<Round>& rounds, std::size_t variant, Figure figure) {
  return spread_of(rounds, [&](const Round& round) {
    return std::invoke(figure, round[variant]) / std::invoke(figure, round[0]);
  });
}

}  // namespace annulus::bench
