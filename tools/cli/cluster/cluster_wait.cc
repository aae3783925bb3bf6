// `annulus cluster wait`: returns when it is safe to stop the next server of a rolling restart.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <map>
#include <thread>

#include "consensus/membership/partitions.h"
#include "node/assembly/server.h"
#include "node/config/partitions.h"
#include "node/server/health/cluster_verdict.h"
#include "node/server/status/status_json.h"
#include "tools/cli/cluster/cluster_report_text.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

/// Longer than the age of what a node says about itself, so that two rounds are independent.
constexpr std::chrono::milliseconds kBetweenRounds{250};
constexpr std::chrono::seconds kProgressEvery{5};

struct WaitArguments {
  std::string file;
  std::vector<std::string> names;
  double timeout_seconds = 300;
  bool json = false;
};

/// A node that is named by itself counts as a server with one node.
using AwaitedServers = std::vector<Server>;

Result<AwaitedServers> resolve_names(const Config& config, const std::vector<std::string>& names) {
  AwaitedServers servers;
  for (const std::string& name : names) {
    const Result<Server> server = find_server(config, name);
    if (!server) return server.error();
    servers.push_back(*server);
  }
  return servers;
}

/// Replicas drop the partitions of other groups a few seconds after the members say so. That
/// includes the first start of a cluster with several groups.
std::vector<std::string> unfinished_splits(const Config& config, const ClusterReport& report) {
  std::vector<std::string> texts;
  for (const NodeReport& node : report.nodes) {
    if (node.partitions.empty() || !node.follows_order()) continue;
    // A replica with slices reports no partitions before its first split.
    if (!node.told.partitions && !has_slices(config.cluster)) continue;
    const std::string held = partitions_text(node.told.partitions.value_or(consensus::kAllSlices));
    if (held == node.partitions || node.merge != NodeReport::MergePart::kNone) continue;
    texts.push_back(node.display_name() + " has not finished the split that leaves it partitions " +
                    node.partitions);
  }
  return texts;
}

/// What is still in the way, as sentences. `awaited` is empty if all nodes are awaited.
std::vector<std::string> obstacles(const Config& config, const ClusterReport& report,
                                   const AwaitedServers& awaited) {
  std::vector<std::string> all = report.problems();
  // The cure for these may be a rolling restart with another program or more memory.
  for (const std::string& each : report.texts(Finding::Level::kProblem, ClusterReport::kService)) {
    std::erase(all, each);
  }
  if (!report.serves) {
    all.insert(all.begin(), report_summary(report));
    return all;
  }
  if (awaited.empty() && !all.empty()) return all;
  std::vector<std::string> own = unfinished_splits(config, report);
  for (const Server& server : awaited) {
    // A node that was removed may still be in the file, but the report does not list it.
    bool listed = false;
    for (const NodeReport& node : report.nodes) {
      if (!server.has(node.name)) continue;
      listed = true;
      own.insert(own.end(), node.problems.begin(), node.problems.end());
    }
    if (!listed) own.push_back(server.name + " is neither running nor a member");
  }
  if (!own.empty()) return own;
  // With a single server there is no rolling restart, so its caller only waits for it to serve.
  if (report.stop_risks().empty() || servers_of(config.cluster).size() == 1) return {};
  const std::string risk = report.stop_risks().front();
  std::erase(all, risk);
  all.insert(all.begin(), risk);
  return all;
}

/// Only what a replica has never reached counts, so one that keeps beginning again makes no
/// progress.
class RecoveryProgress {
 public:
  bool has_advanced(const ClusterReport& report) {
    bool has_advanced = false;
    for (const NodeReport& node : report.nodes) {
      Furthest& furthest = furthest_[node.display_name()];
      has_advanced |=
          node.told.loaded_bytes > furthest.loaded || node.told.stored_bytes > furthest.stored;
      furthest = {std::max(furthest.loaded, node.told.loaded_bytes),
                  std::max(furthest.stored, node.told.stored_bytes)};
    }
    return has_advanced;
  }

 private:
  struct Furthest {
    std::uint64_t loaded = 0;
    std::uint64_t stored = 0;
  };
  std::map<std::string, Furthest> furthest_;
};

int print_outcome(const WaitArguments& arguments, const ClusterReport& report,
                  const std::vector<std::string>& left) {
  if (arguments.json) {
    std::printf("%s\n", write_status(report).c_str());
  } else if (left.empty()) {
    std::printf("%s\n", report_summary(report).c_str());
    for (const std::string& other : report.problems()) {
      std::printf("warning: %s\n", other.c_str());
    }
    print_stop_risks(report);
  }
  if (left.empty()) return 0;
  std::string text = "the --timeout has passed; do not stop another server yet";
  for (const std::string& obstacle : left) text += "\n  " + obstacle;
  print_error(text);
  return unhealthy_exit_status(report);
}

int wait_for_cluster(const WaitArguments& arguments, const Config& config,
                     const AwaitedServers& awaited) {
  auto begun = std::chrono::steady_clock::now();
  RecoveryProgress recovery;
  const std::chrono::duration<double> timeout(arguments.timeout_seconds);
  auto progress_at = begun;
  for (bool clear_before = false;; std::this_thread::sleep_for(kBetweenRounds)) {
    const ClusterReport report = current_report(config);
    const std::vector<std::string> left = obstacles(config, report, awaited);
    const auto now = std::chrono::steady_clock::now();
    if (recovery.has_advanced(report)) begun = now;
    // The first clear round may rest on what a node said just before it was stopped.
    const bool done = left.empty() ? clear_before : now - begun >= timeout;
    if (done) return print_outcome(arguments, report, left);
    clear_before = left.empty();
    if (left.empty() || arguments.json || now < progress_at) continue;
    progress_at = now + kProgressEvery;
    std::printf("waiting: %s\n", left.front().c_str());
    (void)std::fflush(stdout);
  }
}

int run_wait(const WaitArguments& arguments) {
  const Result<Config> config = load_config(arguments.file, ServiceNames::kAny);
  if (!config) return exit_status(config.error());
  const Result<AwaitedServers> awaited = resolve_names(*config, arguments.names);
  return awaited ? wait_for_cluster(arguments, *config, *awaited) : exit_status(awaited.error());
}

}  // namespace

void add_wait_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<WaitArguments>();
  CLI::App* wait = cluster.add_subcommand(
      "wait", "Wait until the cluster is healthy, and would keep serving without any one server");
  add_config_option(*wait, arguments->file);
  wait->add_option("--name", arguments->names,
                   "Wait only for these servers or nodes. Other nodes may be down, as long as the "
                   "cluster can still lose any one server")
      ->delimiter(',');
  wait->add_option("--timeout", arguments->timeout_seconds,
                   "Seconds after which to give up, with exit status 4 if the cluster is degraded "
                   "and 5 if it executes no commands. They begin again whenever a replica gets "
                   "further with loading its state")
      ->check(CLI::Range(0.0, 1e6))
      ->capture_default_str();
  wait->add_flag("--json", arguments->json, "Print the last status as JSON");
  wait->callback([arguments, &status] { status = run_wait(*arguments); });
}

}  // namespace annulus::tools
