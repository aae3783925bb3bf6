#include "tools/cli/cluster/keep_command.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <thread>

#include "consensus/wire/check_messages.h"
#include "consensus/wire/port.h"
#include "dataplane/clock.h"
#include "dataplane/random_epoch.h"
#include "node/config/program_name.h"
#include "node/server/health/cluster_verdict.h"
#include "tools/cli/backup/backup_run.h"
#include "tools/cli/cluster/member_changes.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

constexpr double kKeepSeconds = 30;
constexpr Nanos kAnnounceFor = 500 * kMillisecond;
constexpr std::chrono::milliseconds kAnnounceEvery{20};

bool is_disputed(const NodeReport& replica) {
  return std::ranges::count(replica.told.faults, "comparison.disputed") != 0;
}

/// `name` is that of a replica, or of its server.
Result<NodeReport> find_survivor(const Config& config, const ClusterReport& report,
                                 const std::string& name) {
  const ServerConfig* const server = config.cluster.find_server(name);
  for (const NodeReport& node : report.nodes) {
    const bool is_named = node.name == name ||
                          (server != nullptr && std::ranges::count(server->nodes, node.name) != 0);
    if (!is_named || node.kind != NodeKind::kReplica || !node.is_member()) continue;
    if (!node.has_status()) return Error{node.name + " does not answer; start it first"};
    if (is_disputed(node)) return node;
    return Error{node.name + " does not wait for this choice: it differs from no other replica, " +
                 "or a majority has decided. See `" + program_name() + " cluster status`"};
  }
  return Error{config.path + ": the cluster has no replica and no server with one named '" + name +
               "'; see `" + program_name() + " cluster status`"};
}

Status announce_survivor(const Config& config, const NodeReport& survivor,
                         const std::vector<NodeReport>& replicas) {
  const auto links = open_tool_links(config);
  if (!links) return links.error();
  const consensus::Configuration members = ring_configuration(config.cluster);
  consensus::Port port(**links, {.cluster = config.cluster.id, .epoch = dataplane::random_epoch()},
                       members, config.cluster.limits.value_bytes);
  consensus::Effects effects;
  dataplane::TscClock clock;
  // With a secret, a node takes a message only after an exchange that needs this port to receive.
  for (const Nanos end = clock.now() + kAnnounceFor; clock.now() < end;) {
    for (const NodeReport& replica : replicas) {
      const auto to = dataplane::parse_endpoint(replica.address);
      if (!to) continue;
      effects.send_now(*to, consensus::MessageType::kSurvivor,
                       consensus::Survivor{survivor.id.value_or(0)});
    }
    port.send(clock.now(), effects);
    (*links)->flush(clock.now());
    std::this_thread::sleep_for(kAnnounceEvery);
    consensus::Port::release(port.receive(clock.now()));
  }
  return {};
}

int keep_replica(const Config& config, const std::string& name) {
  ClusterReport report = make_report(config, ask_cluster(config));
  const Result<NodeReport> survivor = find_survivor(config, report, name);
  if (!survivor) return exit_status(survivor.error());
  for (const Patience patience(kKeepSeconds);; report = make_report(config, ask_cluster(config))) {
    std::vector<NodeReport> waiting;
    bool has_answered = false;
    for (const NodeReport& node : report.nodes) {
      if (node.kind != NodeKind::kReplica || node.partitions != survivor->partitions) continue;
      if (is_disputed(node)) waiting.push_back(node);
      has_answered |= node.name == survivor->name && node.has_status();
    }
    if (waiting.empty() && has_answered) break;
    const Status sent = announce_survivor(config, *survivor, waiting);
    if (!sent) return exit_status(sent);
    if (!patience.wait()) {
      print_error("not all replicas of the group have confirmed the choice; see `" +
                  program_name() + " cluster status`");
      return kNotDone;
    }
  }
  std::printf(
      "%s answers again. Reset each replica that differs from it, also one that is down, so that "
      "it "
      "fetches this state. `%s cluster status` says how.\n",
      survivor->name.c_str(), program_name().c_str());
  return 0;
}

}  // namespace

void add_keep_command(CLI::App& cluster, int& status) {
  struct Arguments {
    std::string file;
    std::string name;
  };
  const auto arguments = std::make_shared<Arguments>();
  CLI::App* const keep = cluster.add_subcommand(
      "keep", "Choose the replica whose state survives when replicas differ and have stopped");
  keep->add_option("name", arguments->name, "The replica, or its server")->required();
  add_config_option(*keep, arguments->file);
  keep->callback([arguments, &status] {
    const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
    status = config ? keep_replica(*config, arguments->name) : exit_status(config.error());
  });
}

}  // namespace annulus::tools
