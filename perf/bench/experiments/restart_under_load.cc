// The restarts of `annulus bench recovery`, idle or while clients keep writing.
#include <fstream>
#include <optional>
#include <thread>

#include "node/server/state_answer.h"
#include "node/server/telemetry/telemetry.h"
#include "perf/bench/experiments/restart_series.h"
#include "tools/cli/dev/process_cluster.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {
namespace {

class ServerRestarts final : public RestartSeries {
 public:
  using RestartSeries::RestartSeries;

 private:
  std::uint16_t port() const override { return server_.port(); }

  std::vector<std::string> command(const std::string& mode) const {
    DurableCluster cluster = cluster_;
    cluster.recovery = mode;
    return cluster.command();
  }

  Status start(const std::string& mode) override {
    const auto started = server_.start(command(mode), load_);
    return started ? Status{} : started.error();
  }

  annulus::Result<Restart> restart(const std::string& mode, const RestartCase& load) override {
    // The tail grows from run to run, so each run adds only a part of the old batches to it.
    if (Status written = write_tail(options_.old_batches / 20 + 1); !written)
      return written.error();
    const auto before = server_.standing();
    if (!before) return before.error();
    if (Status written = server_.write_last_key(); !written) return written.error();
    const auto port_s = server_.start(command(mode), load_);
    if (!port_s) return port_s.error();
    std::vector<std::string> replicas = {"replica1", "replica2"};
    replicas.resize(cluster_.replicas);
    Restart restart;
    const Status done = under_load(load, restart, [&]() -> Status {
      if (Status read = server_.read_last_key(); !read) return read;
      restart.figures["first_ms"] = server_.since_start().seconds() * 1e3;
      return await_loaded([&] { return server_.metrics(); }, replicas, before->decided,
                          server_.since_start(), restart);
    });
    if (!done) return Error{done.error().message + "; the cluster reports:\n" + server_.account()};
    restart.figures["port_ms"] = *port_s * 1e3;
    restart.figures["first_after_port_ms"] = restart.figures["first_ms"] - *port_s * 1e3;
    return restart;
  }

  void complete(Result& result, const std::string& mode, const RestartCase& load) const override {
    result.label = "whole server, " + result.label;
    result.config["first"] = "a verified read of the key that was written last";
    if (mode != "ranges" || load.load_percent != 0) return;
    if (cluster_.state_mb >= 4'096) {
      result.targets.push_back({"first read within a fifth of classic's time", "ICDCS'17: 1 / 7.6",
                                result.extra["gamma"] <= 0.2});
    }
    const int limit_ms = cluster_.state_mb <= 512 ? 50 : 200;
    result.targets.push_back(
        {"first read within " + std::to_string(limit_ms) + " ms of the port opening",
         "ICDCS'17: 4,400 ms from the start at 512 MB",
         result.extra["first_after_port_ms"] <= limit_ms});
  }

  DurableServer server_;
};

class ReplicaRestarts final : public RestartSeries {
 public:
  using RestartSeries::RestartSeries;

 private:
  static constexpr const char* kRestarted = "replica1";

  std::uint16_t port() const override { return port_.first(); }

  /// Kills the node if it runs, and starts it with a configuration file of its own.
  Status start_node(const std::string& name, const std::string& mode, bool bootstrap) {
    if (nodes_.contains(name)) nodes_[name]->end_at_once();
    tools::Config config = processes_->config();
    config.process.recovery = mode;
    const std::string path = processes_->directory() + "/" + name + ".toml";
    if (!(std::ofstream(path) << tools::to_toml(config) << std::flush))
      return Error{"cannot write " + path};
    std::vector<std::string> words = {
        "annulus", name.starts_with("proxy") ? "proxy" : "node", "--config", path, "--name", name};
    if (bootstrap && name.starts_with("acceptor")) words.emplace_back("--bootstrap");
    nodes_[name] = std::make_unique<Child>(words);
    return {};
  }

  Status start(const std::string& mode) override {
    const bool first = !processes_;
    if (first) {
      if (directory_.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
      auto prepared = tools::ProcessCluster::prepare({.directory = directory_.path(),
                                                      .disk = true,
                                                      .port = port_.first(),
                                                      .log_mb = cluster_.log_mb,
                                                      .memory_mb = cluster_.memory_mb(),
                                                      .idle = "doze"});
      if (!prepared) return prepared.error();
      processes_ = std::move(prepared).value();
    }
    for (const tools::NodeConfig& node : processes_->config().cluster.nodes) {
      if (!first && node.kind != tools::NodeKind::kReplica) continue;
      if (Status started = start_node(node.name, mode, first); !started) return started;
    }
    for (const auto& [name, node] : nodes_) {
      if (Status ready = node->await("ready\n", RedisLoad::kPatienceSeconds); !ready) return ready;
    }
    return load_.connect({port_.first()});
  }

  /// The metrics of both replicas. Waits for one that does not serve them yet.
  annulus::Result<CounterValues> metrics(const std::vector<std::string>& replicas) {
    CounterValues values;
    for (const std::string& name : replicas) {
      const auto text =
          await_telemetry(tools::telemetry_path(processes_->directory(), name), *nodes_.at(name));
      if (!text) return text.error();
      if (Status added = values.add_snapshot(*text); !added) return added.error();
    }
    return values;
  }

  Status compare_replicas() const {
    std::vector<tools::StateTold> states(2);
    for (const Stopwatch watch;; std::this_thread::sleep_for(std::chrono::milliseconds(10))) {
      Status fetched =
          tools::fetch_states(processes_->directory(), {kRestarted, "replica2"}, states);
      if (fetched) break;
      if (watch.seconds() > RedisLoad::kPatienceSeconds) return fetched;
    }
    if (states[0].recomputed == states[1].recomputed) return {};
    return Error{"the restarted replica's state differs from the other's, which is a bug"};
  }

  annulus::Result<Restart> restart(const std::string& mode, const RestartCase& load) override {
    nodes_.at(kRestarted)->end_at_once();
    if (Status written = write_tail(options_.old_batches); !written) return written.error();
    const auto before = metrics({"replica2"});
    if (!before) return before.error();
    const auto decided = before->most("order", "decided_instance");
    if (!decided) return decided.error();
    const Stopwatch since_start;
    if (Status started = start_node(kRestarted, mode, false); !started) return started.error();
    Restart restart;
    const Status done = under_load(load, restart, [&] {
      return await_loaded(
          [&] {
            return metrics({kRestarted, "replica2"});
          },
          {kRestarted}, *decided, since_start, restart);
    });
    if (!done) return done.error();
    if (Status equal = compare_replicas(); !equal) return equal.error();
    return restart;
  }

  void complete(Result& result, const std::string&, const RestartCase&) const override {
    result.label = "one replica, " + result.label;
    result.config["transport"] = "udp";
    result.config["first"] = "the replica's metrics show an executed command from after its start";
    result.hashes_compared = result.state_hashes_equal = true;
  }

  const ScratchDirectory directory_;
  const tools::ReservedPorts port_;
  std::optional<tools::ProcessCluster> processes_;
  std::map<std::string, std::unique_ptr<Child>> nodes_;
};

}  // namespace

Status run_server_restarts(const DurableCluster& cluster, const RestartOptions& options,
                           const std::vector<RestartCase>& cases, Report& report) {
  return ServerRestarts(cluster, options).run(cases, report);
}

Status run_replica_restarts(const DurableCluster& cluster, const RestartOptions& options,
                            const std::vector<RestartCase>& cases, Report& report) {
  DurableCluster both = cluster;
  both.replicas = 2;
  // As in the paper, the logs hold all that is ordered while a replica is away and loads its state.
  both.log_mb *= 4;
  return ReplicaRestarts(both, options).run(cases, report);
}

}  // namespace annulus::bench
