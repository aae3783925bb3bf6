// `annulus restore`: writes the folder of a new cluster from a backup, or prepares the directories
// of this machine's nodes.
#include <sys/stat.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>

#include "dataplane/quoting.h"
#include "node/assembly/backup_build.h"
#include "node/assembly/restore.h"
#include "node/assembly/restored_groups.h"
#include "node/assembly/server.h"
#include "node/config/initial_members.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/survey/cluster_answers.h"
#include "tools/cli/backup/progress_bar.h"
#include "tools/cli/backup/restore_folder.h"
#include "tools/cli/backup/verification.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/config/config_here.h"

namespace annulus::tools {
namespace {

struct RestoreArguments {
  std::string file;
  std::string directory;
  std::string name;
  std::string folder;
  std::vector<std::string> hosts;
  std::vector<std::string> client_hosts;
  std::vector<std::string> devices;
  bool accepts_build = false;
};

/// Nodes that join, and replicas without a directory, get what they need from the others.
Result<std::vector<NodeConfig>> nodes_to_restore(const Config& config, const std::string& name) {
  if (!name.empty()) {
    if (const auto server = find_server(config, name); !server) return server.error();
  } else if (config.cluster.transport == TransportKind::kDpdk) {
    return Error{config.path +
                 ": the addresses of DPDK ports do not show which nodes run on this machine; "
                 "name its server with --name"};
  }
  std::vector<NodeConfig> nodes;
  for (const NodeConfig* const node : nodes_here(config, name)) {
    if (node->kind == NodeKind::kProxy || node->joins || node->directory.empty()) continue;
    if (Status empty = expect_empty_directory(*node); !empty) return empty.error();
    nodes.push_back(*node);
  }
  if (Status own = expect_own_directories(config, nodes); !own) return own.error();
  if (!nodes.empty()) return nodes;
  return Error{config.path + ": no acceptor or replica with a 'directory' " +
               (name.empty() ? "has an address of this machine" : "is among '" + name + "'") +
               "; name the server to restore with --name"};
}

/// A restored acceptor counts as one that has never voted. In the place of one that has, it could
/// form a majority that does not know of acknowledged writes.
Status expect_cluster_unused(const Config& config, const recovery::Manifest& manifest) {
  constexpr std::chrono::seconds kPatience{2};
  for (const NodeAnswer& node : ask_cluster(config, kPatience).nodes) {
    if (!node.has_status()) continue;
    const std::uint64_t reached =
        std::max(node.told.decided.value_or(0), node.told.position.value_or(0));
    if (reached <= raw(manifest.instance)) continue;
    return Error{config.path + ": " + node.told.name + " at " + node.address +
                 " runs and has reached instance " + std::to_string(reached) +
                 ", but the backup ends at " + std::to_string(raw(manifest.instance)) +
                 ". A server that is restored into a cluster in use could lose acknowledged "
                 "writes; start it with --auto and empty directories instead. If that node is "
                 "still one of the old cluster, stop it first"};
  }
  return {};
}

Status write_nodes(const ClusterConfig& cluster, const std::vector<NodeConfig>& nodes,
                   const recovery::Backup& backup) {
  std::uint64_t total_bytes = 0;
  for (const NodeConfig& node : nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    const auto root = root_for(cluster, node, backup);
    if (!root) return root.error();
    total_bytes += root->extent_bytes();
  }
  ProgressBar progress("restoring", total_bytes);
  return restore_directories(cluster, nodes, backup,
                             [&progress](std::uint64_t bytes) { progress.add(bytes); });
}

Status restore(const RestoreArguments& arguments) {
  const Result<Config> config = load_config(arguments.file);
  if (!config) return config.error();
  if (config->cluster.durability == Durability::kMemory) {
    return Error{config->path +
                 ": a cluster with durability memory has no directories to prepare. Start each of "
                 "its servers from the backup instead: " +
                 program_name() + " node --config " + shell_path(config->path) + " --name " +
                 (arguments.name.empty() ? "NAME" : arguments.name) + " --restore " +
                 shell_path(arguments.directory)};
  }
  if (const Status initial_members = check_initial_members(config->cluster); !initial_members) {
    return Error{config->path + ": " + initial_members.error().message};
  }
  const auto backup = recovery::Backup::open(arguments.directory);
  if (!backup) return backup.error();
  if (Status fits = expect_restorable(*config, backup->manifest()); !fits) return fits;
  if (!arguments.accepts_build) {
    if (Status same = expect_same_build(config->cluster, *backup); !same) return same;
  }
  const auto nodes = nodes_to_restore(*config, arguments.name);
  if (!nodes) return nodes.error();
  if (Status intact = verify_and_describe(*backup); !intact) return intact;
  if (Status unused = expect_cluster_unused(*config, backup->manifest()); !unused) return unused;
  umask(S_IRWXG | S_IRWXO);  // The files contain all of the cluster's data.
  if (Status written = write_nodes(config->cluster, *nodes, *backup); !written) return written;
  for (const NodeConfig& node : *nodes) {
    std::printf("%s: is restored in %s\n", node.name.c_str(), node.directory.c_str());
    if (node.kind != NodeKind::kReplica || backup->manifest().groups.size() == 1) continue;
    const auto groups = groups_for(config->cluster, node, backup->manifest());
    std::printf("%s: begins with partitions %s\n", node.name.c_str(),
                partitions_text(partitions_of(groups)).c_str());
  }
  std::puts(
      "Restore the other machines too, and only then start all servers with --auto.\n"
      "Once the cluster has run, never restore a single server again, because that can lose "
      "acknowledged writes; start it with --auto and empty directories.");
  return {};
}

Status restore_to_folder(const RestoreArguments& arguments) {
  const Result<Config> old = load_config(arguments.file);
  if (!old) return old.error();
  const auto servers =
      parse_new_servers(arguments.hosts, arguments.client_hosts, arguments.devices);
  if (!servers) return servers.error();
  const auto backup = recovery::Backup::open(arguments.directory);
  if (!backup) return backup.error();
  if (!arguments.accepts_build) {
    if (Status same = expect_same_build(old->cluster, *backup); !same) return same;
  }
  const auto restored =
      write_restore_folder(*old, *backup, *servers, arguments.folder, arguments.accepts_build);
  if (!restored) return restored.error();
  print_restore_steps(*restored, arguments.folder, !servers->empty());
  return {};
}

}  // namespace

void add_restore_command(CLI::App& app, int& status) {
  auto arguments = std::make_shared<RestoreArguments>();
  CLI::App* command = app.add_subcommand("restore", "Create a new cluster from a backup");
  add_config_option(
      *command, arguments->file,
      "Configuration file of the old cluster with --to, and otherwise of the new one");
  command->add_option("--from", arguments->directory, "The backup's directory")->required();
  CLI::Option* const to = command->add_option(
      "--to", arguments->folder,
      "Write this new folder, with which the servers restore the backup when they start. Without "
      "it, the directories of this machine's nodes are written");
  CLI::Option* const hosts =
      command
          ->add_option("hosts", arguments->hosts,
                       "Each new server as HOST or NAME=HOST (default: the old servers)")
          ->needs(to);
  command
      ->add_option("--client-hosts", arguments->client_hosts,
                   "Where Redis clients reach the new servers, such as a,b,c (default: the hosts)")
      ->delimiter(',')
      ->allow_extra_args(false)
      ->needs(hosts);
  command
      ->add_option("--device", arguments->devices,
                   "Their DPDK device, given once or for each server")
      ->allow_extra_args(false)
      ->needs(hosts);
  command
      ->add_option("--name", arguments->name,
                   "The server or nodes to prepare; by default, all with an address of this "
                   "machine")
      ->excludes(to);
  command->add_flag(kAcceptBuildFlag, arguments->accepts_build, kAcceptBuildHelp);
  command->callback([arguments, to, &status] {
    const Status outcome = to->empty() ? restore(*arguments) : restore_to_folder(*arguments);
    std::fflush(stdout);
    status = exit_status(outcome);
  });
}

}  // namespace annulus::tools
