#include "tools/node_command.h"

#include <sys/random.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>

#include "consensus/candidate.h"
#include "node/config.h"
#include "node/node.h"
#include "node/transports.h"
#include "tools/command_line.h"
#include "tools/config_command.h"
#include "tools/members_answer.h"
#include "tools/node_peers.h"
#include "tools/node_status.h"
#include "tools/predecessor.h"
#include "tools/signals.h"
#include "tools/state_answer.h"
#include "tools/telemetry.h"

namespace annulus::tools {
namespace {

constexpr int kFailureCheckMs = 200;
constexpr int kTellsMs = 2'000;
constexpr int kCandidatePollMs = 1;
constexpr int kReadyCheckMs = 2;
/// Others that run answer within it.
constexpr Nanos kAnswersWithin = 100 * kMillisecond;
/// For so long a bootstrap waits for others that are being started, too.
constexpr Nanos kBootstrapWaits = 500 * kMillisecond;

struct Arguments {
  std::string file;
  std::string name;
  bool bootstrap = false;
  bool join = false;
};

/// The configuration's node of that name, of a kind that the subcommand runs.
Result<const NodeConfig*> find_node(const Config& config, const Arguments& arguments,
                                    bool proxy_only) {
  const NodeConfig* node = config.cluster.find(arguments.name);
  if (node == nullptr) {
    std::vector<std::string> names;
    for (const NodeConfig& one : config.cluster.nodes) names.push_back(one.name);
    const std::string near = nearest_name(arguments.name, names);
    return Error{config.path + ": has no node '" + arguments.name + "'; " +
                 (near.empty() ? "its nodes are: " + config.cluster.names()
                               : "did you mean '" + near + "'?")};
  }
  if (proxy_only && node->kind != NodeKind::kProxy) {
    return Error{config.path + ": '" + node->name + "' is " + with_article(node->kind) +
                 "; start it with: " + program_name() + " node --config " + config.path +
                 " --name " + node->name};
  }
  return node;
}

/// Names one start of a process.
std::uint64_t random_epoch() {
  std::uint64_t epoch = 0;
  while (epoch == 0) CHECK(getrandom(&epoch, sizeof epoch, 0) == sizeof epoch);
  return epoch;
}

/// What the operator should know of how the node runs.
void print_start(const NodeConfig& node, const Config& config, const Cores& cores,
                 const TelemetryServer& telemetry, bool bootstrap) {
  const char* name = node.name.c_str();
  for (const std::string& warning : config.warnings) {
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
  }
  std::printf("%s: %s %u of cluster %016llx at %s, transport %s, mode %s, durability %s\n",
              node.name.c_str(), to_string(node.kind), consensus::raw(node.id),
              static_cast<unsigned long long>(config.cluster.id),
              dataplane::to_string(node.address).c_str(), to_string(config.cluster.transport),
              to_string(config.cluster.mode), to_string(config.cluster.durability));
  const bool memory = config.cluster.durability == Durability::kMemory;
  if (node.kind == NodeKind::kAcceptor && memory && !bootstrap && !node.joins) {
    std::printf(
        "%s: is no part of a bootstrap: its votes are lost with its memory, so it asks the others "
        "to admit it anew\n",
        name);
  }
  if (node.kind == NodeKind::kAcceptor && bootstrap) {
    std::printf("%s: creates the cluster, empty; leave out --bootstrap from now on\n", name);
  }
  std::printf("%stelemetry %s\n", cores.text().c_str(), telemetry.path().c_str());
  if (telemetry.metrics().port != 0) {
    std::printf("metrics http://%s/metrics\n", dataplane::to_string(telemetry.metrics()).c_str());
  }
  std::fflush(stdout);
}

/// What has changed of a node's place among the members.
void tell_standing(const std::string& name, consensus::Standing now, consensus::Standing& told) {
  if (now == told) return;
  told = now;
  const char* text = "is a member of the cluster";
  switch (now) {
    case consensus::Standing::kMember:
      break;
    case consensus::Standing::kJoining:
      text = "waits to be admitted";
      break;
    case consensus::Standing::kRemoved:
      text = "was taken out of the cluster, and takes no part any more";
      break;
    case consensus::Standing::kMajorityLost:
      text =
          "so many acceptors have lost their votes that the others are no majority: nothing can be "
          "decided any more. What was acknowledged is with the replicas: read it there, and start "
          "a "
          "new cluster";
      break;
  }
  std::printf("%s: %s\n", name.c_str(), text);
  std::fflush(stdout);
}

/// How one that was taken out comes again.
void tell_way_back(const Config& config, const NodeConfig& node) {
  const bool replica = node.kind == NodeKind::kReplica;
  const bool disk = config.cluster.durability == Durability::kDisk;
  std::printf("%s: to have it back, %sstart it again%s, and then: %s cluster add %s --config %s\n",
              node.name.c_str(), replica && !node.joins ? "set joins = true in its table, " : "",
              disk && !replica ? " with --join" : "", program_name().c_str(), node.name.c_str(),
              config.path.c_str());
  std::fflush(stdout);
}

/// Whoever waits to be admitted, and cannot be, says so once.
void tell_in_vain(const NodeConfig& node, const consensus::AcceptorNode* acceptor, bool memory,
                  bool& told) {
  const bool in_vain = acceptor != nullptr && acceptor->majority_lost() &&
                       acceptor->standing() == consensus::Standing::kJoining;
  if (in_vain == std::exchange(told, in_vain) || !in_vain) return;
  print_error(node.name +
              ": waits in vain: so many acceptors have lost their votes that nobody can be "
              "admitted, and nothing decided any more. " +
              (memory ? "With durability memory the data of the cluster is gone, unless a replica "
                        "has run on since: read it there. "
                      : "Give them back the directories with their logs. If these are lost, so is "
                        "the data, unless a replica has run on since: read it there. ") +
              "To begin anew, stop all nodes and start the acceptors with --bootstrap");
}

struct Start {
  const Config& config;
  const NodeConfig& node;
  const StopSignals& signals;
  dataplane::Transport& transport;
  consensus::Greeter& greeter;
  Peers& peers;
};

/// Whether an acceptor without a log that is started with --bootstrap is one for the first time. If
/// not, others remember it, and its votes are lost: it must not speak as who it was. No proof, for
/// they may be down; who hears of it later ends at once.
bool first_start(const Start& start, const consensus::Configuration& ring) {
  consensus::Port port(start.transport,
                       {.cluster = start.config.cluster.id,
                        .node = start.node.id,
                        .epoch = random_epoch(),
                        .greeter = &start.greeter},
                       ring, start.config.cluster.limits.value_bytes);
  const auto others = static_cast<std::uint32_t>(ring.acceptors.size() + ring.learners.size() - 1);
  dataplane::TscClock clock;
  Nanos until = clock.now() + kBootstrapWaits;
  for (bool enough = false; clock.now() < until && !start.signals.wait(kCandidatePollMs);) {
    for (int i = 0; i < 8; ++i) consensus::Port::release(port.receive(clock.now()));
    start.peers.hear();
    if (start.peers.remember()) return false;
    if (start.peers.answered(false) == others) break;
    const bool majority =
        start.peers.answered(true) + 1 >= static_cast<std::uint32_t>(ring.majority());
    // Those that remember may be among the rest.
    if (majority && !std::exchange(enough, true)) {
      until = std::min(until, clock.now() + kAnswersWithin);
    }
  }
  return true;
}

/// Waits until the cluster has a place for a replica that is new to it: then `ring` are the
/// members, and `node` has the id that they gave it. False if the process is to stop first.
bool find_place(const Start& start, NodeConfig& node, consensus::Configuration& ring) {
  const Config& config = start.config;
  const std::uint64_t incarnation = random_epoch();
  std::vector<dataplane::Endpoint> acceptors;
  for (const NodeConfig& each : config.cluster.nodes) {
    if (each.kind == NodeKind::kAcceptor) acceptors.push_back(each.address);
  }
  const consensus::PortIdentity identity{
      .cluster = config.cluster.id, .epoch = incarnation, .greeter = &start.greeter};
  consensus::ReplicaCandidate candidate(identity, ring, std::move(acceptors), node.address,
                                        incarnation, start.transport);
  dataplane::TscClock clock;
  start.greeter.publish(candidate_status(node));
  auto told = consensus::Standing::kMember;
  for (const Nanos begun = clock.now(); !start.signals.wait(kCandidatePollMs);) {
    const Nanos now = clock.now();
    candidate.poll(now);
    start.peers.hear();
    if (!start.peers.expect_same_partitions()) break;
    if (const auto place = candidate.admitted()) {
      ring = candidate.configuration();
      node.id = ring.learners[*place].id;
      tell_standing(node.name, consensus::Standing::kMember, told);
      return true;
    }
    // A member that was started again is told of its place at once.
    if (now - begun > 100 * kMillisecond) {
      tell_standing(node.name, consensus::Standing::kJoining, told);
    }
  }
  return false;
}

/// A replica that is to stop may be the last with the state that another one is fetching.
void finish_giving(Node& node, TelemetryServer& telemetry, NodeStatus& status) {
  constexpr int kLookMs = 50;
  constexpr int kMostMs = 60'000;  // less than a service manager waits
  if (node.worker() == nullptr) return;
  telemetry.serve(-1, kLookMs);  // until the status is worth renewing
  status.renew();
  if (!status.gives_state()) return;
  std::printf("%s: stops once another replica has fetched its state, in a minute at most\n",
              node.name().c_str());
  std::fflush(stdout);
  for (int left = kMostMs; left > 0 && status.gives_state(); left -= kLookMs) {
    telemetry.serve(-1, kLookMs);
    status.renew();
  }
}

/// Runs the node's stages until it is to stop, or has stopped by itself.
Status serve(const Start& start, Node& node, Cores& cores, TelemetryServer& telemetry,
             NodeStatus& status, bool bootstrap) {
  consensus::AcceptorNode* const acceptor = node.acceptor();
  const bool memory = start.config.cluster.durability == Durability::kMemory;
  auto standing = consensus::Standing::kMember;
  if (node.standing() == consensus::Standing::kRemoved) {
    tell_standing(node.name(), node.standing(), standing);
  }
  standing = node.standing();
  status.renew();
  cores.start();
  print_start(start.node, start.config, cores, telemetry, bootstrap);
  Readiness ready(start.node, start.peers, status);
  bool stopped = false;
  bool in_vain = false;
  bool forgotten = false;
  while (!stopped && !forgotten && !node.failed() && standing != consensus::Standing::kRemoved) {
    stopped =
        telemetry.serve(start.signals.descriptor(), ready.told() ? kFailureCheckMs : kReadyCheckMs);
    start.peers.hear();
    if (!start.peers.expect_same_partitions()) break;
    status.renew();
    ready.look();
    tell_standing(node.name(), node.standing(), standing);
    tell_in_vain(start.node, acceptor, memory, in_vain);
    forgotten = bootstrap && memory && start.peers.remember();
  }
  if (standing == consensus::Standing::kRemoved) tell_way_back(start.config, start.node);
  // The others may have to hear from it yet what it was that took it out.
  const bool tells = acceptor != nullptr && standing == consensus::Standing::kRemoved;
  for (int left = kTellsMs; tells && !stopped && left > 0; left -= kFailureCheckMs) {
    stopped = telemetry.serve(start.signals.descriptor(), kFailureCheckMs);
  }
  if (stopped) finish_giving(node, telemetry, status);
  cores.stop();
  if (Status same = start.peers.expect_same_partitions(); !same) return same;
  if (stopped || standing == consensus::Standing::kRemoved) return {};
  if (!forgotten) return Error{node.name() + " has stopped: its log failed, see above"};
  return Error{node.name() +
               " has stopped: it took part in the cluster before, and what it said then is lost "
               "with its memory. Start it without --bootstrap, which is for the creation of a "
               "cluster alone: the others admit it anew"};
}

Status run(const Config& config, const NodeConfig& listed, const Arguments& arguments) {
  NodeConfig node = listed;
  await_predecessor(config, node);
  // Before the transport: DPDK starts threads, which must inherit the mask.
  const StopSignals signals;
  auto transport = open_transport(config.cluster, node);
  if (!transport) return transport.error();
  consensus::Configuration ring = node.kind == NodeKind::kProxy
                                      ? client_configuration(config.cluster)
                                      : ring_configuration(config.cluster);
  consensus::Greeter greeter(shared_settings(config.cluster));
  Peers peers(config, node, greeter);
  const Start start{config, node, signals, *transport.value(), greeter, peers};
  if (node.kind == NodeKind::kReplica && node.joins && !find_place(start, node, ring)) {
    return peers.expect_same_partitions();
  }
  bool bootstrap = arguments.bootstrap;
  const auto make = [&] {
    return make_node({.cluster = config.cluster,
                      .ring = ring,
                      .node = node,
                      .transport = *transport.value(),
                      .bootstrap = bootstrap,
                      .join = arguments.join,
                      .workers = workers_of(config.process, node),
                      .execution = config.process.execution,
                      .recovery = config.process.recovery,
                      .speculation = config.process.speculation,
                      .compress = config.process.compress,
                      .reads = config.process.reads,
                      .greeter = &greeter},
                     service_factory(config.cluster.services));
  };
  auto made = make();
  if (!made) return made.error();
  const bool forgets = config.cluster.durability == Durability::kMemory;
  // Only now, for the memory that it touched had to be that of no frame yet.
  if (bootstrap && forgets && node.kind == NodeKind::kAcceptor && !first_start(start, ring)) {
    print_error(node.name +
                ": took part in this cluster before, so --bootstrap is passed over: leave it out "
                "of what starts this node");
    bootstrap = false;
    made.value().reset();
    made = make();
    if (!made) return made.error();
  }
  greeter.serve();
  std::vector<std::unique_ptr<Node>> nodes;
  nodes.push_back(std::move(made).value());

  auto cores = Cores::plan(Cores::entries(nodes), config.process, host_of(config.cluster, node));
  if (!cores) return Error{config.path + ": " + cores.error().message};

  dataplane::Registry registry;
  nodes.front()->add_counters(registry);
  cores.value()->add_counters(registry);
  NodeStatus status(config, node, *nodes.front(), registry, peers, greeter);
  auto telemetry =
      TelemetryServer::start(registry, node.name, config.process.runtime, config.process.metrics);
  if (!telemetry) return telemetry.error();
  if (statemachine::Worker* const worker = nodes.front()->worker(); worker != nullptr) {
    telemetry.value()->answer("/state", StateAnswer(*worker));
  }
  consensus::AcceptorNode* const acceptor = nodes.front()->acceptor();
  if (acceptor != nullptr) telemetry.value()->answer("/members", MembersAnswer(*acceptor, ring));
  telemetry.value()->answer("/peers", [&](const std::string& query) { return peers(query); });
  telemetry.value()->answer("/status", [&](const std::string&) { return status.text(); });
  return serve(start, *nodes.front(), *cores.value(), *telemetry.value(), status, bootstrap);
}

int run_command(const Arguments& arguments, bool proxy_only) {
  const Result<Config> config = load_config(arguments.file);
  if (!config) {
    print_error(config.error().message);
    return 1;
  }
  const Result<const NodeConfig*> node = find_node(*config, arguments, proxy_only);
  if (!node) {
    print_error(node.error().message);
    return 1;
  }
  if (const Status status = run(*config, **node, arguments); !status) {
    print_error(status.error().message);
    return 1;
  }
  return 0;
}

}  // namespace

void add_node_commands(CLI::App& app, int& status) {
  auto arguments = std::make_shared<Arguments>();
  CLI::App* node = app.add_subcommand(
      "node", "Run one node with the role the configuration gives it, until SIGINT or SIGTERM");
  std::vector<CLI::App*> commands = {node};
  if (offers_redis()) {
    CLI::App* proxy = app.add_subcommand(
        "proxy", "Run one proxy: Redis clients on its 'listen' address, until SIGINT or SIGTERM");
    proxy->callback([arguments, &status] { status = run_command(*arguments, true); });
    commands.push_back(proxy);
  }
  for (CLI::App* command : commands) {
    command->add_option("--config", arguments->file, "Configuration file")->required();
    command->add_option("--name", arguments->name, "The node's name there")->required();
  }
  node->add_flag("--bootstrap", arguments->bootstrap,
                 "Create the cluster: its acceptors have never voted. Once in a cluster's life, on "
                 "all acceptors; makes their logs if durability is disk");
  node->add_flag(
      "--join", arguments->join,
      "An acceptor whose log is lost, or that never had one: ask the others to admit it, "
      "in the place of the member with its address or after `cluster add`");
  node->callback([arguments, &status] { status = run_command(*arguments, false); });
}

}  // namespace annulus::tools
