// `annulus prepare`: what the systemd units run as root before they start a server.
#include <pwd.h>

#include <CLI/CLI.hpp>
#include <memory>
#include <string>

#include "node/assembly/server.h"
#include "node/config/standbys.h"
#include "node/server/founding_mark.h"
#include "node/server/paired_directories.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/prepare/data_directory.h"

namespace annulus::tools {
namespace {

struct PrepareArguments {
  std::string file;
  std::string name;
  std::string user = "annulus";
};

Status prepare_server(const PrepareArguments& arguments) {
  const Result<Config> config = load_config_for(arguments.file, arguments.name, ServiceNames::kAny);
  if (!config) return config.error();
  const Result<Server> server = find_server(*config, arguments.name);
  if (!server) return server.error();
  const passwd* const account = getpwnam(arguments.user.c_str());
  if (account == nullptr) {
    return Error{"this machine has no user '" + arguments.user +
                 "'; create it, or name another with --user"};
  }
  const ServiceUser owner{arguments.user, account->pw_uid, account->pw_gid};
  for (const NodeConfig& node : server->nodes) {
    if (node.directory.empty()) continue;
    if (Status ready = prepare_data_directory(config->cluster, node, owner); !ready) return ready;
    if (config->cluster.durability != Durability::kDisk) continue;
    if (node.kind == NodeKind::kAcceptor) {
      if (Status marked = mark_before_start(*config, node); !marked) return marked;
    } else if (const auto place = default_place(config->cluster, node);
               place && place->directory != node.directory) {
      if (Status ready = prepare_data_directory(config->cluster, *place, owner); !ready)
        return ready;
    }
  }
  return {};
}

}  // namespace

void add_prepare_command(CLI::App& app, int& status) {
  CLI::App* const command = app.add_subcommand(
      "prepare",
      "Create a server's data directories, give them to the user that runs it, and mark the "
      "cluster as one to be created only once. The systemd units do this at every start");
  const auto arguments = std::make_shared<PrepareArguments>();
  add_config_option(*command, arguments->file);
  command->add_option("--name,--server", arguments->name, "The server or its nodes")->required();
  command->add_option("--user", arguments->user, "The user that runs the server")
      ->capture_default_str();
  command->callback([arguments, &status] { status = exit_status(prepare_server(*arguments)); });
}

}  // namespace annulus::tools
