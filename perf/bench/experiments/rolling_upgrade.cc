// The longest gap in the replies to a client while three servers are upgraded one at a time. The
// client uses the proxy of a server that stays up, as it would behind a load balancer.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <fstream>
#include <map>
#include <memory>

#include "perf/bench/experiment.h"
#include "perf/bench/harness/child.h"
#include "perf/bench/load/disruption.h"
#include "tools/cli/dev/dev_directory.h"
#include "tools/cli/dev/process_cluster.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {
namespace {

constexpr int kUpgradePatienceSeconds = 120;
constexpr std::uint32_t kUpgradeMtu = 1'500;

struct UpgradeOptions {
  std::uint32_t rounds = 5;
  std::uint32_t rate = 1'000;
  std::vector<std::string> transports = {"udp", "memif"};
  std::string next_program = "annulus";
};

/// The servers of `annulus dev --processes`, with a second proxy on the first one.
class UpgradedServers {
 public:
  Status start(const std::string& transport);
  const std::vector<tools::ServerConfig>& servers() const { return config_.cluster.servers; }
  /// The Redis port of a proxy that is not on this server.
  std::uint16_t port_avoiding(const std::string& server) const {
    return server == servers().front().name ? ports_[0].first() : ports_[1].first();
  }
  /// Stops the server, starts it with `program`, and waits until the cluster is healthy.
  Status restart(const std::string& server, const std::string& program);
  Status run(const std::string& program, const std::string& verb) const;

 private:
  void add_second_proxy();

  ScratchDirectory directory_;
  tools::Config config_;
  std::array<tools::ReservedPorts, 2> ports_;
  std::unique_ptr<Child> hub_;
  std::map<std::string, std::unique_ptr<Child>> running_;
};

void UpgradedServers::add_second_proxy() {
  tools::ClusterConfig& cluster = config_.cluster;
  tools::NodeConfig proxy = *cluster.find(servers().front().nodes.front());
  proxy.kind = tools::NodeKind::kProxy;
  proxy.name = "proxy2";
  proxy.id = consensus::NodeId{99};
  proxy.directory.clear();
  proxy.address.port = tools::free_ports(1).front();
  proxy.listen = {dataplane::kLoopback, ports_[1].first()};
  cluster.servers.front().nodes.push_back(proxy.name);
  cluster.nodes.push_back(std::move(proxy));
}

Status UpgradedServers::start(const std::string& transport) {
  if (directory_.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  const auto prepared = tools::ProcessCluster::prepare({.directory = directory_.path(),
                                                        .disk = true,
                                                        .memif = transport == "memif",
                                                        .port = ports_[0].first(),
                                                        .log_mb = 32,
                                                        .servers = true,
                                                        .mtu = kUpgradeMtu});
  if (!prepared) return prepared.error();
  config_ = prepared->config();
  add_second_proxy();
  if (!(std::ofstream(config_.path) << to_toml(config_) << std::flush)) {
    return Error{config_.path + ": cannot be written"};
  }
  if (transport == "memif") {
    std::vector<std::string> words = prepared->hub_arguments();
    words.insert(words.begin(), "annulus");
    hub_ = std::make_unique<Child>(words);
    if (Status serves = hub_->await("ready\n", kUpgradePatienceSeconds); !serves) return serves;
  }
  for (const tools::ServerConfig& server : servers()) {
    running_[server.name] = std::make_unique<Child>(std::vector<std::string>{
        "annulus", "node", "--config", config_.path, "--name", server.name, "--bootstrap"});
  }
  return run("annulus", "wait");
}

Status UpgradedServers::restart(const std::string& server, const std::string& program) {
  running_[server]->stop();
  running_[server] = std::make_unique<Child>(
      std::vector<std::string>{program, "node", "--config", config_.path, "--name", server});
  const Status serves = running_[server]->await("\nready\n", kUpgradePatienceSeconds);
  return serves ? run(program, "wait") : serves;
}

Status UpgradedServers::run(const std::string& program, const std::string& verb) const {
  const auto told =
      Child({program, "cluster", verb, "--config", config_.path}).finish(kUpgradePatienceSeconds);
  return told ? Status() : told.error();
}

/// The longest gap of each step, by its kind.
struct UpgradeGaps {
  std::vector<double> healthy_ms;
  std::vector<double> restart_ms;
  std::vector<double> raise_ms;
  DisruptionFigures all;
};

Status upgrade_once(const std::string& transport, const UpgradeOptions& options,
                    UpgradeGaps& gaps) {
  UpgradedServers cluster;
  if (Status started = cluster.start(transport); !started) return started;
  const auto measure = [&](const std::string& server, std::vector<double>& into, const auto& step) {
    constexpr Nanos kMargin = 200 * kMillisecond;
    Status measured = measure_disruption(
        {cluster.port_avoiding(server), options.rate, kMargin, kMargin, step}, gaps.all);
    if (measured) into.push_back(gaps.all.gaps_ms.back());
    return measured;
  };
  Status done = measure("", gaps.healthy_ms, [&] { return cluster.run("annulus", "wait"); });
  for (const tools::ServerConfig& server : cluster.servers()) {
    if (!done) return done;
    done = measure(server.name, gaps.restart_ms,
                   [&] { return cluster.restart(server.name, options.next_program); });
  }
  if (!done) return done;
  return measure("", gaps.raise_ms, [&] { return cluster.run(options.next_program, "upgrade"); });
}

Status measure_upgrades(const std::string& transport, const UpgradeOptions& options,
                        Report& report) {
  UpgradeGaps gaps;
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    if (Status done = upgrade_once(transport, options, gaps); !done) return done;
  }
  Result result;
  result.experiment = "upgrade";
  result.label = "three servers upgraded, " + transport;
  result.per_second = options.rate;
  result.config = {{"transport", transport},
                   {"durability", "disk"},
                   {"mtu", std::to_string(kUpgradeMtu)},
                   {"to", options.next_program},
                   {"rate", std::to_string(options.rate)}};
  result.latency = latency_figures(gaps.all.took_us);
  result.extra = {{"rounds", options.rounds},
                  {"healthy_gap_max_ms", quantile_of(gaps.healthy_ms, 1)},
                  {"restart_gap_p50_ms", quantile_of(gaps.restart_ms, 0.5)},
                  {"restart_gap_max_ms", quantile_of(gaps.restart_ms, 1)},
                  {"raise_gap_p50_ms", quantile_of(gaps.raise_ms, 0.5)},
                  {"raise_gap_max_ms", quantile_of(gaps.raise_ms, 1)},
                  {"machine_stall_max_ms", quantile_of(gaps.all.stalls_ms, 1)}};
  const double longest =
      std::max(result.extra["restart_gap_max_ms"], result.extra["raise_gap_max_ms"]);
  result.targets = {{"the longest gap is at most 50 ms",
                     "a silent coordinator is missed after 10-20 ms, and an election takes 4-8",
                     longest <= 50}};
  return report.add(result);
}

}  // namespace

Experiment upgrade_experiment() {
  const auto options = std::make_shared<UpgradeOptions>();
  return {"upgrade", "Upgrade three servers one at a time under open-loop load through a proxy",
          "100 s",
          [options](CLI::App& app) {
            add_rounds_option(app, options->rounds, "Number of upgrades for each transport");
            app.add_option("--rate", options->rate, "Commands per second")
                ->check(CLI::Range(10, 100'000));
            app.add_option("--transport", options->transports, "Measure only these transports")
                ->check(CLI::IsMember({"udp", "memif"}))
                ->default_str("");
            app.add_option("--to", options->next_program,
                           "The program to upgrade to. Without it the servers only restart")
                ->check(CLI::ExistingFile)
                ->default_str("");
          },
          [options](Report& report) -> Status {
            for (const std::string& transport : options->transports) {
              if (Status done = measure_upgrades(transport, *options, report); !done) return done;
            }
            return {};
          }};
}

}  // namespace annulus::bench
