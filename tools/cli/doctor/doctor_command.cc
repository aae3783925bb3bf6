// `annulus doctor`: whether this machine is fit for nodes; what is not, why, and how to mend it.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "node/assembly/server.h"
#include "node/config/standbys.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/doctor/examination.h"

namespace annulus::doctor {
namespace {

struct DoctorArguments {
  std::string file;
  std::string name;
  TrialSeconds trials;
  bool json = false;
};

void print(const std::vector<Finding>& findings) {
  for (const Finding& each : findings) {
    std::printf("%-4s  %-22s %s\n", to_string(each.health), each.subject.c_str(),
                each.state.c_str());
    if (!each.reason.empty()) std::printf("      %-22s why: %s\n", "", each.reason.c_str());
    if (!each.fix.empty()) std::printf("      %-22s fix: %s\n", "", each.fix.c_str());
  }
}

int run(const DoctorArguments& arguments) {
  std::optional<tools::Config> config;
  if (!arguments.file.empty()) {
    auto loaded = tools::load_config_for(arguments.file, arguments.name, tools::ServiceNames::kAny);
    if (!loaded) return tools::exit_status(loaded.error());
    config = std::move(loaded).value();
  }
  if (config && !arguments.name.empty()) {
    if (const auto server = tools::find_server(*config, arguments.name); !server) {
      return tools::exit_status(server.error());
    }
  }
  if (config && config->cluster.transport == tools::TransportKind::kDpdk &&
      arguments.trials.mtu != 0 && arguments.name.empty()) {
    return tools::exit_status(Error{"--try-mtu opens a server's DPDK port; say which with --name"});
  }
  const std::vector<Finding> findings =
      examine(config ? &*config : nullptr, arguments.name, arguments.trials);
  const auto bad = std::count_if(findings.begin(), findings.end(), [](const Finding& finding) {
    return finding.health == Health::kBad;
  });
  if (arguments.json) {
    nlohmann::json report = nlohmann::json::array();
    for (const Finding& each : findings) {
      report.push_back({{"subject", each.subject},
                        {"health", to_string(each.health)},
                        {"state", each.state},
                        {"reason", each.reason},
                        {"fix", each.fix}});
    }
    std::printf("%s\n", report.dump(2).c_str());
  } else {
    print(findings);
  }
  return bad == 0 ? 0 : 1;
}

}  // namespace

void add_doctor_command(CLI::App& app, int& status) {
  auto arguments = std::make_shared<DoctorArguments>();
  CLI::App* doctor =
      app.add_subcommand("doctor",
                         "Check that this machine can run nodes, and say how to fix each problem. "
                         "It changes nothing, and exits with 1 if a node would not run");
  const CLI::Option* const file = tools::add_config_option(
      *doctor, arguments->file,
      "Also check what this configuration's nodes on this machine need. The default applies only "
      "with --name or a trial");
  doctor->add_option("--name,--server", arguments->name, "Only this server, or these nodes");
  doctor
      ->add_option("--try-multicast", arguments->trials.multicast,
                   "If the cluster uses no multicast, try it for up to this many seconds. Run this "
                   "on all servers at once")
      ->check(CLI::Range(1, 3'600));
  doctor
      ->add_option(
          "--try-mtu", arguments->trials.mtu,
          "Find the largest MTU that passes between the servers, within this many seconds. "
          "Run this on all servers at once; with DPDK, stop them first")
      ->check(CLI::Range(1, 3'600));
  doctor->add_flag("--json", arguments->json, "Report as JSON");
  doctor->callback([arguments, file, &status] {
    const bool needs_file =
        !arguments->name.empty() || arguments->trials.multicast != 0 || arguments->trials.mtu != 0;
    if (file->count() == 0 && !needs_file) arguments->file.clear();
    status = run(*arguments);
  });
}

}  // namespace annulus::doctor
