// annulus/main.h: the subcommands that every program with replicated services has, each from its
// own file.
#include <fcntl.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <csignal>
#include <new>

// This comes first, because annulus/main.h would leave CHECK undefined for the engine's headers.
#include "dataplane/result.h"
// The program's interface and its subcommands.
#include "annulus/main.h"
#include "dataplane/frame.h"
#include "dataplane/mapping.h"
#include "dataplane/pages.h"
#include "node/assembly/version_support.h"
#include "node/server/process/signals.h"
#include "node/server/reporter/own_status.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/dev/process_family.h"
#include "tools/commit.h"

namespace annulus {
namespace {

std::string names() {
  std::string text;
  for (const std::string& name : tools::service_names()) text += (text.empty() ? "" : ", ") + name;
  return text;
}

/// Otherwise a data file could get the number of a closed stream, and messages would go into it.
void open_closed_streams() {
  int descriptor = 0;
  do {
    descriptor = open("/dev/null", O_RDWR);
  } while (descriptor >= 0 && descriptor <= STDERR_FILENO);
  if (descriptor >= 0) close(descriptor);
}

}  // namespace

AddCommand command(std::string name, std::string summary,
                   std::function<int(const std::vector<std::string>&)> run) {
  return [=](CLI::App& app, int& status) {
    CLI::App* added = app.add_subcommand(name, summary);
    added->set_help_flag();
    added->prefix_command();
    added->callback([=, &status] { status = run(added->remaining()); });
  };
}

int main(int argc, char** argv, std::vector<ServiceMaker> services,
         const std::vector<AddCommand>& more) {
  // A file that may not grow is an error that says so, not the end of the process.
  std::signal(SIGXFSZ, SIG_IGN);
  open_closed_streams();
  tools::report_fatal_signals();
  std::set_new_handler([] { dataplane::memory_refused(0); });
  dataplane::decline_large_huge_pages();
  tools::name_program(argv[0]);
  tools::adopt_process_name();
  const std::string release = ANNULUS_RELEASE ", commit " + std::string(tools::kCommit);
  tools::name_release(release);
  if (Status offered = tools::offer_services(std::move(services)); !offered) {
    return tools::exit_status(offered.error());
  }
  CLI::App app(
      "State-machine replication with Ring Paxos over DPDK or UDP. Services: " + names() + ".",
      tools::program_name());
  app.require_subcommand(1);
  app.set_version_flag("--version", "annulus " + release + ", " + tools::feature_levels_text() +
                                        ", wire version " +
                                        std::to_string(dataplane::kWireVersion));
  int status = 0;
  // --help lists the commands in this order, so those of an operator come first.
  tools::add_init_command(app, status);
  tools::add_node_commands(app, status);
  tools::add_top_command(app, status);
  tools::add_trace_command(app, status);
  tools::add_cluster_command(app, status);
  doctor::add_doctor_command(app, status);
  tools::add_config_command(app, status);
  tools::add_backup_command(app, status, release);
  tools::add_restore_command(app, status);
  tools::add_migrate_commands(app, status);
  tools::add_reset_command(app, status);
  tools::add_keygen_command(app, status);
  tools::add_inspect_command(app, status);
  tools::add_dev_command(app, status);
  tools::add_hub_command(app, status);
  for (const AddCommand& add : more) add(app, status);
  tools::add_sample_command(app, status);
  return tools::run_command_line(app, argc, argv, status);
}

}  // namespace annulus
