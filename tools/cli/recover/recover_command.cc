// `annulus cluster recover`: continues a cluster on disk whose majority of acceptors is lost for
// good. It checks that this is the case, shows what would be kept, and acts only on confirmation.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <sstream>

#include "node/assembly/log_file.h"
#include "node/assembly/server.h"
#include "node/config/program_name.h"
#include "node/config/secret_file.h"
#include "node/server/survey/cluster_answers.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/recover/survivors.h"

namespace annulus::tools {
namespace {

/// The exit status when the plan was only shown.
constexpr int kNotConfirmed = 3;

struct RecoverArguments {
  std::string file;
  std::string names;
  std::optional<std::uint64_t> confirmed;
};

using NamedNodes = std::vector<const NodeConfig*>;

Result<NamedNodes> find_named_nodes(const Config& config, const std::string& names) {
  NamedNodes nodes;
  std::vector<NodeConfig> listed;
  std::istringstream list(names);
  for (std::string name; std::getline(list, name, ',');) {
    const Result<Server> server = find_server(config, name);
    if (!server) return server.error();
    for (const NodeConfig& each : server->nodes) {
      const NodeConfig* const node = config.cluster.find(each.name);
      if (std::ranges::count(nodes, node) == 0) nodes.push_back(node);
      listed.push_back(each);
    }
  }
  if (Status own = expect_own_directories(config, listed); !own) return own.error();
  return nodes;
}

/// The cluster id in the acceptor's log, if a recovery has replaced that of the file with it.
std::optional<std::uint64_t> recovered_id(const ClusterConfig& cluster, const NodeConfig& node) {
  std::error_code failure;
  if (node.kind != NodeKind::kAcceptor ||
      !std::filesystem::exists(former_log_path(node, cluster.id), failure)) {
    return std::nullopt;
  }
  const auto superblock = read_superblock(node);
  if (!superblock || superblock->header.cluster == cluster.id) return std::nullopt;
  return superblock->header.cluster.get();
}

/// An acceptor that waits to be admitted has no votes, so it is neither a help nor a danger.
Status expect_stopped(const ClusterAnswers& answers, const NamedNodes& named) {
  if (Status heard = expect_no_refusing_acceptor(answers); !heard) return heard;
  std::string acceptors;
  std::string survivors;
  for (const NodeAnswer& node : answers.nodes) {
    if (!node.has_status() && !node.is_starting()) continue;
    const std::string& name = node.display_name();
    if (std::ranges::count(named, node.name, &NodeConfig::name) != 0) survivors += " " + name;
    if (may_vote(node)) acceptors += " " + name;
  }
  if (!acceptors.empty()) {
    return Error{"these acceptors are running:" + acceptors +
                 ". If a majority runs or can be started, the cluster needs no recovery; see " +
                 program_name() +
                 " cluster status. Otherwise stop them, and list them all in --name"};
  }
  if (survivors.empty()) return {};
  return Error{"these nodes are running:" + survivors + ". Stop them, and repeat the command"};
}

void warn_of_replicas_ahead(const ClusterAnswers& answers, const RecoveryPlan& plan) {
  for (const NodeAnswer& node : answers.nodes) {
    if (!node.told.position || node.told.position < raw(plan.end)) continue;
    std::printf(
        "WILL BE LOST: %s is running, and has executed up to instance %s. To keep that, leave it "
        "running, and use %s backup --without-quorum instead of this command.\n",
        node.name.c_str(), std::to_string(*node.told.position).c_str(), program_name().c_str());
  }
}

void print_next_steps(const Config& config, const NodeConfig& acceptor, std::uint64_t id) {
  const char* const name = acceptor.name.c_str();
  std::printf(
      "The cluster is recovered, with %s as its only acceptor. Next:\n"
      "1. Stop all nodes and clients. On every machine, set this in [cluster] of %s:\n"
      "     id = %llu\n"
      "2. Move away the directories of all acceptors and replicas, except for %s and the "
      "replicas whose checkpoints were kept.\n"
      "3. Start %s, the replicas and the proxies as usual.\n"
      "4. Start each other acceptor with --join, and admit it with: %s cluster add NAME\n"
      "You may delete %s once the cluster is healthy.\n",
      name, config.path.c_str(), static_cast<unsigned long long>(id), name, name,
      program_name().c_str(), former_log_path(acceptor, config.cluster.id).c_str());
}

/// Returns the exit status.
Result<int> recover_cluster(const RecoverArguments& arguments) {
  const Result<Config> config = load_config(arguments.file);
  if (!config) return config.error();
  if (config->cluster.durability != Durability::kDisk) {
    return Error{
        config->path +
        ": a cluster with durability memory has no logs to recover from. Keep its replicas "
        "running, save their state with " +
        program_name() + " backup --without-quorum, and restore that"};
  }
  const auto nodes = find_named_nodes(*config, arguments.names);
  if (!nodes) return nodes.error();
  for (const NodeConfig* node : *nodes) {
    const auto id = recovered_id(config->cluster, *node);
    if (!id) continue;
    print_next_steps(*config, *node, *id);
    return 0;
  }
  if (const std::string& file = config->cluster.secret_file; !file.empty()) {
    // Without the secret no running acceptor would be found.
    if (const auto keyring = read_secret_file(file); !keyring) return keyring.error();
  }
  const ClusterAnswers answers = ask_cluster(*config);
  if (Status stopped = expect_stopped(answers, *nodes); !stopped) return stopped.error();
  auto survivors = Survivors::open(config->cluster, *nodes);
  if (!survivors) return survivors.error();
  const auto plan = survivors->plan();
  if (!plan) return plan.error();
  std::printf("%s", survivors->describe(*plan).c_str());
  warn_of_replicas_ahead(answers, *plan);
  if (!answers.network_reached) {
    std::printf(
        "No other node answers. Make sure that this is not just because this machine cannot reach "
        "their network.\n");
  }
  std::printf("\n");
  (void)std::fflush(stdout);
  const std::uint64_t id = survivors->new_cluster_id();
  if (!arguments.confirmed) {
    std::printf(
        "Nothing has been changed. If the other acceptors are only stopped or cut off, bring them "
        "back instead.\nIf they are lost for good, repeat the command with: --confirm %llu\n",
        static_cast<unsigned long long>(id));
    return kNotConfirmed;
  }
  if (*arguments.confirmed != id) {
    return Error{"--confirm " + std::to_string(*arguments.confirmed) +
                 " is not the number of this plan, so nothing has been changed. Run the command "
                 "without --confirm, and read the plan again"};
  }
  if (Status done = survivors->carry_out(*plan); !done) return done.error();
  print_next_steps(*config, survivors->acceptor(), id);
  return 0;
}

}  // namespace

void add_recover_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<RecoverArguments>();
  CLI::App* command = cluster.add_subcommand(
      "recover", "Continue from stopped survivors after a majority of acceptors is lost for good");
  add_config_option(*command, arguments->file);
  command
      ->add_option("--name", arguments->names,
                   "The surviving servers or nodes, separated by commas. Their directories must be "
                   "on this machine. The first acceptor continues the cluster")
      ->required();
  command->add_option("--confirm", arguments->confirmed,
                      "Carry out the plan with this number, which the command shows without this "
                      "option. It becomes the cluster's id");
  command->callback([arguments, &status] {
    const Result<int> outcome = recover_cluster(*arguments);
    status = outcome ? *outcome : exit_status(outcome.error());
  });
}

}  // namespace annulus::tools
