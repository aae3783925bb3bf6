// `annulus node` and `annulus proxy`: the command line of a process that runs nodes.
#include <CLI/CLI.hpp>

#include "consensus/clock/held_clock.h"
#include "dataplane/quoting.h"
#include "node/assembly/restore.h"
#include "node/config/initial_members.h"
#include "node/config/program_name.h"
#include "node/config/standbys.h"
#include "node/server/paired_directories.h"
#include "node/server/server_process.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

struct Arguments {
  std::string file;
  std::string name;
  StartFlags flags;
};

Status expect_only_proxies(const Config& config, const Server& server) {
  for (const NodeConfig& node : server.nodes) {
    if (node.kind == NodeKind::kProxy) continue;
    return Error{config.path + ": '" + node.name + "' is " + with_article(node.kind) +
                 "; start it with: " + program_name() + " node --config " +
                 shell_path(config.path) + " --name " + server.name};
  }
  return {};
}

/// An empty node must never take part in the creation of a restored cluster.
Status expect_fitting_start(const Config& config, const StartFlags& flags) {
  const bool on_disk = config.cluster.durability == Durability::kDisk;
  const std::string how = on_disk ? "prepare the directories with `" + program_name() +
                                        " restore`, and start the servers with --auto"
                                  : "start all servers with --restore DIR instead";
  if (flags.restore.empty()) {
    if (!flags.bootstrap || !is_restored_id(config.cluster.id)) return {};
    return Error{config.path +
                 ": the cluster's id is that of a restored backup, but --bootstrap creates an "
                 "empty cluster; " +
                 how + ". For an empty cluster, choose another id"};
  }
  if (on_disk) return Error{config.path + ": --restore is for durability memory; " + how};
  const auto backup = recovery::Backup::open(flags.restore);
  if (!backup) return backup.error();
  return expect_restorable(config, backup->manifest());
}

int run_command(Arguments arguments, bool proxy_only) {
  const Result<Config> config = load_config_for(arguments.file, arguments.name);
  if (!config) return exit_status(config.error());
  const Result<Server> server = find_server(*config, arguments.name);
  if (!server) return exit_status(server.error());
  if (const Status fits = proxy_only ? expect_only_proxies(*config, *server) : Status(); !fits) {
    return exit_status(fits.error());
  }
  if (const Status fits = expect_fitting_start(*config, arguments.flags); !fits) {
    return exit_status(fits.error());
  }
  arguments.flags.bootstrap |= !arguments.flags.restore.empty();
  if (arguments.flags.bootstrap || arguments.flags.join) arguments.flags.automatic = false;
  if (arguments.flags.bootstrap && server->has(NodeKind::kAcceptor)) {
    if (const Status initial_members = check_initial_members(config->cluster); !initial_members) {
      return exit_status(Error{config->path + ": " + initial_members.error().message});
    }
  }
  const bool expects_new_log = arguments.flags.bootstrap || arguments.flags.join;
  if (const Status paired = pair_directories(*config, *server, expects_new_log); !paired) {
    return exit_status(paired.error());
  }
  return run_server(*config, *server, arguments.flags);
}

}  // namespace

void add_node_commands(CLI::App& app, int& status) {
  auto arguments = std::make_shared<Arguments>();
  CLI::App* node = app.add_subcommand(
      "node", "Run a server's nodes, or single ones, in one process until SIGINT or SIGTERM");
  std::vector<CLI::App*> commands = {node};
  if (offers_redis()) {
    CLI::App* proxy = app.add_subcommand("proxy",
                                         "Run one proxy, which serves Redis clients on its "
                                         "'listen' address, until SIGINT or SIGTERM");
    proxy->callback([arguments, &status] { status = run_command(*arguments, true); });
    commands.push_back(proxy);
  }
  for (CLI::App* command : commands) {
    add_config_option(*command, arguments->file);
    command
        ->add_option("--name,--server", arguments->name,
                     "The server or node to run, or several of them, such as acceptor1,replica1")
        ->required();
  }
  node->add_flag("--auto", arguments->flags.automatic,
                 "Use this at every start. A server with an empty disk creates the cluster if all "
                 "founding servers are empty, and joins it if it exists. It has no effect with "
                 "durability memory, --bootstrap, --join or --restore");
  node->add_flag("--bootstrap", arguments->flags.bootstrap,
                 "Create a new cluster. Use it only at the first start, on all acceptors or their "
                 "servers; with durability disk it creates their logs");
  node->add_flag("--join", arguments->flags.join,
                 "Start an acceptor that has no log. It asks to be admitted, either in place of "
                 "the member with its address or after `cluster add`");
  node->add_option("--restore", arguments->flags.restore,
                   "Create a new cluster with durability memory from the backup in this directory. "
                   "Use it only at the first start, on all servers, in place of --bootstrap")
      ->excludes("--join");
  node->add_flag_callback("--hold-clock", consensus::hold_clock,
                          "Keep the time at that of the backup, as `dev --backup` does")
      ->needs("--restore");
  node->callback([arguments, &status] { status = run_command(*arguments, false); });
}

}  // namespace annulus::tools
