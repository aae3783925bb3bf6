// `annulus config check|show`: validates a configuration and prints what it comes to.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <format>
#include <nlohmann/json.hpp>

#include "node/assembly/automatic_layout.h"
#include "node/assembly/node.h"
#include "node/assembly/transports.h"
#include "node/config.h"
#include "node/config/standbys.h"
#include "node/server/health/second_site.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/config/config_here.h"

namespace annulus::tools {
namespace {

struct ConfigArguments {
  std::string file;
  std::string name;
  bool json = false;
  bool ignores_standbys = false;
};

void print_warnings(const std::vector<std::string>& warnings) {
  for (const std::string& each : warnings) std::fprintf(stderr, "warning: %s\n", each.c_str());
}

/// Every line as a TOML comment, so that what `show` prints is a configuration.
std::string commented(const std::string& text) {
  std::string out;
  bool begins = true;
  for (const char c : text) {
    if (begins) out += "#   ";
    out += c;
    begins = c == '\n';
  }
  return out;
}

/// What is wrong with the file, or with this machine for it; empty if nothing is.
std::string faults(const Result<Config>& config, const std::string& name) {
  if (!config) return config.error().message;
  if (const Result<Server> server = find_server(*config, name); !name.empty() && !server) {
    return server.error().message;
  }
  std::string text;
  for (const std::string& fault : faults_here(*config, name)) {
    text += (text.empty() ? "" : "\n") + fault;
  }
  return text;
}

/// The limit rises once all members have restarted, whatever memory the standbys have. Any other
/// obstacle is not the file's fault.
std::string standby_memory_fault(const Config& config) {
  const auto runs_here = [&config](const NodeConfig& node) {
    return telemetry_served(telemetry_path(config.process.runtime, node.name));
  };
  if (config.cluster.standbys.empty() || std::ranges::none_of(config.cluster.nodes, runs_here)) {
    return "";
  }
  const auto raised = [&config](StandbyReport& standby) {
    for (const ServiceConfig& service : config.cluster.services) {
      const auto has = standby.told.store(service.name).memory_mb;
      if (!has || *has >= service.memory_mb) continue;
      standby.obstacle =
          std::format("runs with memory_mb = {} for service '{}', and this file has {}", *has,
                      service.name, service.memory_mb);
    }
  };
  const ClusterAnswers answers = ask_both_sites(config);
  const SecondSite site = judge_second_site(config, answers, raised);
  if (site.can_take_over() || !judge_second_site(config, answers).can_take_over()) return "";
  return config.path +
         ": the second site could not take over with these memory limits: " + site.obstacle +
         ". Raise them on the standbys and restart those first, or add " + kIgnoreStandbysFlag;
}

int check(const ConfigArguments& arguments) {
  const Result<Config> config = load_config_for(arguments.file, arguments.name);
  std::vector<std::string> warnings;
  if (config) {
    warnings = warnings_here(*config, arguments.name);
    warnings.insert(warnings.begin(), config->warnings.begin(), config->warnings.end());
  }
  std::string wrong = faults(config, arguments.name);
  if (wrong.empty() && !arguments.ignores_standbys) wrong = standby_memory_fault(*config);
  if (arguments.json) {
    nlohmann::json report = {
        {"file", arguments.file}, {"valid", wrong.empty()}, {"warnings", warnings}};
    if (!wrong.empty()) report["error"] = wrong;
    std::printf("%s\n", report.dump(2).c_str());
    return wrong.empty() ? 0 : 1;
  }
  print_warnings(warnings);
  if (!wrong.empty()) return exit_status(Error{wrong});
  const ClusterConfig& cluster = config->cluster;
  std::printf("%s is valid: %u acceptors, %u replicas, %u proxies; fingerprint %016llx\n",
              arguments.file.c_str(), cluster.count(NodeKind::kAcceptor),
              cluster.count(NodeKind::kReplica), cluster.count(NodeKind::kProxy),
              static_cast<unsigned long long>(fingerprint(cluster).without_memory));
  return 0;
}

/// The configuration with only the nodes of these servers, and with DPDK's defaults filled in.
Config narrowed(const Config& config, const std::vector<Server>& servers) {
  const auto left_out = [&](const std::string& node) {
    return std::ranges::none_of(servers, [&](const Server& server) { return server.has(node); });
  };
  Config shown = config;
  std::erase_if(shown.cluster.nodes, [&](const NodeConfig& node) { return left_out(node.name); });
  for (NodeConfig& node : shown.cluster.nodes) node.dpdk = effective_dpdk_options(node);
  for (ServerConfig& server : shown.cluster.servers) std::erase_if(server.nodes, left_out);
  std::erase_if(shown.cluster.servers, [](const ServerConfig& each) { return each.nodes.empty(); });
  return shown;
}

/// The effective configuration, each process's core plan, and each node's memory.
int show(const ConfigArguments& arguments) {
  Result<Config> config = load_config(arguments.file);
  if (!config) return exit_status(config.error());
  config = with_standbys(*config);
  print_warnings(config->warnings);
  std::vector<Server> servers = servers_of(config->cluster);
  if (!arguments.name.empty()) {
    const Result<Server> named = find_server(*config, arguments.name);
    if (!named) return exit_status(named.error());
    servers = {*named};
  }
  std::printf("%s", to_toml(narrowed(*config, servers)).c_str());
  for (const Server& server : servers) {
    const dataplane::Host host = host_of(config->cluster, server);
    const ProcessConfig process = with_automatic_layout(*config, server, host);
    const auto cores = Cores::plan_nodes(server.nodes, process, host);
    if (!cores) return exit_status(Error{arguments.file + ": " + cores.error().message});
    std::printf("\n# %s: cores\n%s", server.name.c_str(), commented(cores.value()->text()).c_str());
    for (const NodeConfig& node : server.nodes) {
      const std::uint32_t threads =
          node.kind == NodeKind::kProxy ? process.proxy_threads : workers_of(process, node);
      const std::string memory = memory_plan(config->cluster, node, threads);
      std::printf("# %s: memory\n%s", node.name.c_str(), commented(memory).c_str());
    }
  }
  return 0;
}

}  // namespace

void add_config_command(CLI::App& app, int& status) {
  CLI::App* config = app.add_subcommand("config", "Validate and explain a configuration file");
  config->require_subcommand(1);
  auto arguments = std::make_shared<ConfigArguments>();

  CLI::App* check_command = config->add_subcommand(
      "check",
      "Report every mistake with its line, and anything that would keep the "
      "nodes from starting on this machine, such as settings that differ "
      "from those of their data or of the running cluster; exit 1 if there is a problem");
  add_config_option(*check_command, arguments->file, "Configuration file", "file,--config");
  check_command->add_option("--name,--server", arguments->name,
                            "Also check that this server or node can start on this machine");
  check_command->add_flag("--json", arguments->json, "Report as one JSON object");
  add_ignore_standbys_flag(*check_command, arguments->ignores_standbys);
  CLI::App* show_command = config->add_subcommand(
      "show", "Print the effective configuration, with core plans and memory");
  add_config_option(*show_command, arguments->file, "Configuration file", "file,--config");
  show_command->add_option("--name,--server", arguments->name, "Of this server or node only");
  show_command->callback([arguments, &status] { status = show(*arguments); });
  check_command->callback([arguments, &status] { status = check(*arguments); });
}

}  // namespace annulus::tools
