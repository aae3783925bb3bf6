// `annulus reset`: lets a stopped acceptor or replica start empty, on its old device or a new one.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>
#include <string>

#include "node/config/standbys.h"
#include "node/server/paired_directories.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

struct ResetArguments {
  std::string file;
  std::string name;
};

Status reset_node(const ResetArguments& arguments) {
  const Result<Config> config = load_config_for(arguments.file, arguments.name, ServiceNames::kAny);
  if (!config) return config.error();
  const Result<Server> server = find_server(*config, arguments.name);
  if (!server) return server.error();
  const NodeConfig& node = server->nodes.front();
  if (server->nodes.size() > 1) {
    std::string names;
    for (const NodeConfig& each : server->nodes) {
      if (each.kind != NodeKind::kProxy) names += (names.empty() ? "" : " or ") + each.name;
    }
    return Error{"--name " + arguments.name + ": has several nodes; name one, such as " + names};
  }
  if (node.directory.empty() || config->cluster.durability != Durability::kDisk) {
    return Error{node.name + " keeps nothing on disk; to reset it, restart it"};
  }
  const Result<std::string> aside = reset_directory(node);
  if (!aside) return aside.error();
  std::printf("%s will start empty in %s, and %s.\n", node.name.c_str(), node.directory.c_str(),
              node.kind == NodeKind::kReplica ? "fetch its state from the other replicas"
                                              : "join as a new member under --auto or --join");
  if (aside->empty()) return {};
  std::printf("Its files are now in %s. Delete that once the cluster is healthy.\n",
              aside->c_str());
  return {};
}

}  // namespace

void add_reset_command(CLI::App& app, int& status) {
  CLI::App* const command = app.add_subcommand(
      "reset", "Let a stopped replica or acceptor start empty, on its old device or on a new one");
  const auto arguments = std::make_shared<ResetArguments>();
  add_config_option(*command, arguments->file);
  command->add_option("--name", arguments->name, "The node. Its files move into a subdirectory")
      ->required();
  command->callback([arguments, &status] { status = exit_status(reset_node(*arguments)); });
}

}  // namespace annulus::tools
