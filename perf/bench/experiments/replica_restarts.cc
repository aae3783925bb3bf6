// The experiment of ICDCS'17 for `annulus bench recovery`. A replica has fresh images, and the old
// batches as tails. Every restart begins from a copy of the same files, and no other replica runs,
// so the clients notice only how this one recovers.
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <optional>
#include <thread>

#include "node/server/telemetry/telemetry.h"
#include "perf/bench/experiments/restart_series.h"
#include "tools/cli/dev/process_cluster.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {
namespace {

namespace fs = std::filesystem;

Status replace_directory(const fs::path& target, const fs::path& source) {
  std::error_code failure;
  fs::remove_all(target, failure);
  if (!failure) fs::copy(source, target, fs::copy_options::recursive, failure);
  if (!failure) return {};
  return Error{"cannot copy " + source.string() + " (" + failure.message() +
               "); set $TMPDIR to a disk with more room"};
}

class ReplicaRestarts final : public RestartSeries {
 public:
  using RestartSeries::RestartSeries;

 private:
  static constexpr const char* kRestarted = "replica1";
  /// It only gives the other one its images.
  static constexpr const char* kSource = "replica2";
  /// Every mode can load the files of this one, which have a dependency log.
  static constexpr const char* kWritingMode = "ondemand";

  std::uint16_t port() const override { return port_.first(); }
  std::vector<std::vector<std::string>> series() const override {
    return {{"classic", "speedy", "ondemand", "ranges"}};
  }
  const std::vector<tools::NodeConfig>& members() const {
    return processes_->config().cluster.nodes;
  }
  fs::path copy_of(const tools::NodeConfig& node) const {
    return fs::path(directory_.path()) / (node.name + ".copy");
  }

  /// Starts the node with a configuration file of its own.
  Status start_node(const std::string& name, const std::string& mode, bool bootstrap = false) {
    tools::Config config = processes_->config();
    config.process.recovery = mode;
    const std::string path = processes_->directory() + "/" + name + ".toml";
    if (!(std::ofstream(path) << tools::to_toml(config) << std::flush)) {
      return Error{"cannot write " + path};
    }
    std::vector<std::string> words = {
        "annulus", name.starts_with("proxy") ? "proxy" : "node", "--config", path, "--name", name};
    if (bootstrap && name.starts_with("acceptor")) words.emplace_back("--bootstrap");
    nodes_[name] = std::make_unique<Child>(words);
    return {};
  }
  Status await_ready(const std::string& prefix) {
    for (const auto& [name, node] : nodes_) {
      if (!name.starts_with(prefix)) continue;
      if (Status ready = node->await("ready\n", RedisLoad::kPatienceSeconds); !ready) return ready;
    }
    return {};
  }

  Status start(const std::string& /*mode*/) override {
    if (directory_.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
    auto prepared = tools::ProcessCluster::prepare({.directory = directory_.path(),
                                                    .disk = true,
                                                    .port = port_.first(),
                                                    .log_mb = cluster_.log_mb,
                                                    .memory_mb = cluster_.memory_mb(),
                                                    .idle = "doze"});
    if (!prepared) return prepared.error();
    processes_ = std::move(prepared).value();
    for (const tools::NodeConfig& node : members()) {
      if (Status started = start_node(node.name, kWritingMode, true); !started) return started;
    }
    if (Status ready = await_ready(""); !ready) return ready;
    return load_.connect({port_.first()});
  }

  /// In this mode, a replica that has lost its disk writes an image of every class.
  Status on_state_built() override {
    nodes_.at(kRestarted)->end_at_once();
    std::error_code ignored;
    fs::remove_all(processes_->config().cluster.find(kRestarted)->directory, ignored);
    if (Status started = start_node(kRestarted, kWritingMode); !started) return started;
    return await_ready(kRestarted);
  }

  /// A clean stop leaves all old batches in the tails.
  Status on_old_batches_written() override {
    nodes_.at(kRestarted)->stop();
    end_all();
    for (const tools::NodeConfig& node : members()) {
      if (node.directory.empty() || node.name == kSource) continue;
      if (Status copied = replace_directory(copy_of(node), node.directory); !copied) return copied;
    }
    written_ = load_.commands().versions();
    return {};
  }
  void end_all() {
    for (const auto& [name, node] : nodes_) node->end_at_once();
    nodes_.clear();
  }

  /// Starts all that the replica needs, from the copies.
  Status start_others() {
    end_all();
    load_.commands().go_back_to(written_);
    for (const tools::NodeConfig& node : members()) {
      if (node.directory.empty() || node.name == kSource) continue;
      if (Status copied = replace_directory(node.directory, copy_of(node)); !copied) return copied;
    }
    sync();  // The restart would otherwise share the disk with the copying.
    for (const tools::NodeConfig& node : members()) {
      if (node.kind == tools::NodeKind::kReplica) continue;
      if (Status started = start_node(node.name, kWritingMode); !started) return started;
    }
    for (const Stopwatch watch;; std::this_thread::sleep_for(std::chrono::milliseconds(10))) {
      Status connected = load_.connect({port_.first()});
      if (connected || watch.seconds() > RedisLoad::kPatienceSeconds) return connected;
    }
  }

  annulus::Result<CounterValues> metrics() {
    const auto text = await_telemetry(tools::telemetry_path(processes_->directory(), kRestarted),
                                      *nodes_.at(kRestarted));
    if (!text) return text.error();
    CounterValues values;
    if (Status added = values.add_snapshot(*text); !added) return added.error();
    return values;
  }

  annulus::Result<Restart> restart(const std::string& mode, const RestartCase& load) override {
    if (Status started = start_others(); !started) return started.error();
    const std::uint32_t keys = load_.commands().keys();
    const auto upper_key = static_cast<std::uint32_t>(keys - 1 - random_.below(keys / 2));
    const Stopwatch since_start;
    if (Status started = start_node(kRestarted, mode); !started) return started.error();
    const auto first = load_.read_one(upper_key);
    if (!first) return first.error();
    Restart restart;
    restart.figures["first_ms"] = since_start.seconds() * 1e3;
    const auto early = metrics();
    if (!early) return early.error();
    restart.figures["bytes_by_first"] =
        static_cast<double>(early->sum("loader", "bytes_from_disk"));
    restart.load_began_s = since_start.seconds();
    const Status done = under_load(load, restart, [&] {
      return await_loaded([&] { return metrics(); }, {kRestarted}, 0, since_start, restart);
    });
    if (!done) return done.error();
    const auto late = metrics();
    if (!late) return late.error();
    for (const char* name : {"run_before_tail", "run_while_loading"}) {
      restart.figures[name] = static_cast<double>(late->sum("worker", name));
    }
    return restart;
  }

  void complete(Result& result, const std::string&, const RestartCase&) const override {
    result.label = "one replica, " + result.label;
    result.config["transport"] = "udp";
    result.config["first"] = "a verified read of a key that the old batches have not written";
  }

  const ScratchDirectory directory_;
  const tools::ReservedPorts port_;
  std::optional<tools::ProcessCluster> processes_;
  std::map<std::string, std::unique_ptr<Child>> nodes_;
  CheckedCommands::Versions written_;  // as of the copies
  Random random_{1};
};

}  // namespace

Status run_replica_restarts(const DurableCluster& cluster, const RestartOptions& options,
                            const std::vector<RestartCase>& cases, Report& report) {
  DurableCluster both = cluster;
  both.replicas = 2;
  return ReplicaRestarts(both, options).run(cases, report);
}

}  // namespace annulus::bench
