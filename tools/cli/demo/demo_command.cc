// `annulus demo`: its command line, and the order of its parts.
#include <CLI/CLI.hpp>
#include <cmath>
#include <csignal>

#include "tools/cli/commands.h"
#include "tools/cli/demo/embedded_demo.h"
#include "tools/cli/demo/servers_demo.h"

namespace annulus::tools {
namespace {

struct DemoArguments {
  double seconds = 1.5;
  bool details = false;
  bool json = false;
};

Status run_demo(const DemoArguments& arguments) {
  if (std::isnan(arguments.seconds)) return Error{"--seconds: give a number from 0.1 to 60"};
  const StopSignals signals;
  std::signal(SIGPIPE, SIG_IGN);  // `annulus demo | head` must remove its files too.
  using Format = DemoReport::Format;
  const Format text = arguments.details ? Format::kDetails : Format::kSummary;
  DemoReport report(arguments.json ? Format::kJson : text);
  const auto failover = run_servers_demo(arguments.seconds, signals, report);
  if (!failover) return failover.error();
  const auto embedded = run_embedded_demo(arguments.seconds, signals, report);
  if (!embedded) return embedded.error();
  return report.finish(*embedded, *failover);
}

}  // namespace

void add_demo_command(CLI::App& app, int& status) {
  CLI::App* demo = app.add_subcommand(
      "demo",
      "Run short workloads, kill a server under load, and print a summary; exit 1 if a reply was "
      "wrong, a write was lost or the replicas' states differ");
  auto arguments = std::make_shared<DemoArguments>();
  demo->add_option("--seconds", arguments->seconds, "Seconds that each workload runs")
      ->check(CLI::Range(0.1, 60.0))
      ->capture_default_str();
  demo->add_flag("--details", arguments->details,
                 "Also print the tables of stages, hops, dropped frames and state hashes");
  demo->add_flag("--json", arguments->json, "Print the report as one JSON object");
  demo->callback([arguments, &status] { status = exit_status(run_demo(*arguments)); });
}

}  // namespace annulus::tools
