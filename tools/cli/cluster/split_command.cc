// `annulus cluster split`: moves the upper half of one group's keys to new servers.
#include <CLI/CLI.hpp>
#include <cstdio>

#include "dataplane/quoting.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/health/second_site.h"
#include "node/server/survey/cluster_answers.h"
#include "node/services.h"
#include "tools/cli/cluster/combined_keys.h"
#include "tools/cli/cluster/partition_move.h"
#include "tools/cli/cluster/split_plan.h"
#include "tools/cli/cluster/tag_commands.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

struct SplitArguments {
  std::string file;
  std::vector<std::string> hosts;
  std::vector<std::string> client_hosts;
  std::vector<std::string> devices;
  std::string group;
  double seconds = 3'600;
  bool dry_run = false;
  bool keep_together = false;
  bool force = false;
  bool ignores_standbys = false;
};

/// A file that lists no services runs those of this program, and their keys must be checked too.
Result<Config> load_with_services(const std::string& path) {
  Result<Config> config = load_config(path, ServiceNames::kAny);
  if (config && config->cluster.services.empty()) return load_config(path);
  return config;
}

void print_split_plan(const SplitPlan& plan) {
  const std::string servers = server_list(plan.servers);
  const std::string moved = partitions_text(plan.moved);
  if (plan.group.servers.empty()) {
    std::printf("Partitions %s have moved to %s already.\n", moved.c_str(), servers.c_str());
  } else {
    std::printf("The group of %s gives partitions %s to %s.\n", plan.group.text().c_str(),
                moved.c_str(), servers.c_str());
  }
  std::fflush(stdout);
  if (plan.servers.size() > 1) return;
  std::fprintf(stderr,
               "warning: %s alone will hold these keys, and they are lost with its disk; give a "
               "group three servers\n",
               servers.c_str());
}

void print_undivided_services(const ClusterConfig& cluster) {
  for (const ServiceConfig& service : cluster.services) {
    const ServiceMaker* const maker = find_service(service.name);
    if (!has_slices(cluster) || maker == nullptr || maker->redis || maker->splits_online) continue;
    std::printf("The service '%s' cannot be divided, so it stays with the first group.\n",
                service.name.c_str());
  }
}

Result<CombinedKeys> keys_without_rule(const Config& config) {
  if (!has_slices(config.cluster) || service_id(config.cluster.services, "kv") == 0)
    return find_combined_keys(config, {});
  const auto rules = list_tag_rules(config);
  if (!rules) return rules.error();
  return find_combined_keys(config, *rules, [&config](const std::vector<TagRule>& measured) {
    return size_tag_rules(config, measured);
  });
}

bool is_accepted(const SplitArguments& arguments, const CombinedKeys& found) {
  return arguments.force || found.is_safe() ||
         (arguments.keep_together && found.do_rules_suffice());
}

/// Prints the keys that commands have combined, and fails if the split would break those commands.
Status review_combined_keys(const SplitArguments& arguments, const Config& config) {
  const auto found = keys_without_rule(config);
  if (!found && arguments.force && !arguments.keep_together) {
    std::fprintf(stderr, "warning: %s\n", found.error().message.c_str());
    return {};
  }
  if (!found) return found.error();
  std::printf("%s", combined_keys_text(*found).c_str());
  std::fflush(stdout);
  if (found->is_safe() || (arguments.force && !arguments.keep_together)) return {};
  const std::string refusal = "these commands could fail with CROSSSLOT after the split. ";
  if (found->proposed_rules().empty()) {
    if (arguments.force) return {};
    return Error{refusal +
                 "Tag rules cannot cover them. To accept that, repeat the command with --force"};
  }
  if (!has_slices(config.cluster)) {
    return Error{refusal +
                 "A cluster with 'partitions' has no tag rules, so give these keys a common hash "
                 "tag, and then use --force alone"};
  }
  const auto sizes = size_tag_rules(config, found->proposed_rules());
  if (!sizes) return sizes.error();
  std::uint64_t bytes = 0;
  for (const TagRuleSize& size : *sizes) bytes += size.bytes;
  if (is_accepted(arguments, *found)) {
    std::printf(
        "Tag rules will keep %s in the first group. Commands pause while the rules are added.\n",
        whole_mebibytes(bytes).c_str());
    return {};
  }
  if (!found->do_rules_suffice()) {
    return Error{
        refusal + "Tag rules cannot cover them all. To add the possible ones (" +
        whole_mebibytes(bytes) +
        " in all) and accept the other failures, repeat the command with --keep-together --force"};
  }
  return Error{refusal + "To keep each line's keys together (" + whole_mebibytes(bytes) +
               " in all), repeat the command with --keep-together"};
}

/// It reads the records again, because the operator may have taken long to start the servers.
Status keep_keys_together(const SplitArguments& arguments, const Config& config) {
  if (arguments.force && !arguments.keep_together) return {};
  const auto found = keys_without_rule(config);
  if (!found) return found.error();
  if (!is_accepted(arguments, *found)) {
    return Error{
        "no key has moved, because commands have combined further keys meanwhile; repeat this "
        "command to see them"};
  }
  const std::vector<TagRule> rules = found->proposed_rules();
  if (rules.empty()) return {};
  std::printf("%s", large_families_text(*found).c_str());
  for (const TagRule& rule : rules) std::printf("adding the tag rule %s\n", rule.name.c_str());
  std::fflush(stdout);
  return add_tag_rules(config, rules, arguments.force);
}

void print_how_to_start(const Config& config, const std::vector<std::string>& servers) {
  std::printf("Copy the folder of %s to the new machines, and start them:\n", config.path.c_str());
  for (const std::string& name : servers) {
    const std::string& host = config.cluster.find_server(name)->host;
    std::printf("  %s node --config %s --name %s --auto%s\n", program_name().c_str(),
                shell_path(config.path).c_str(), name.c_str(),
                host.empty() ? "" : ("   # on " + host).c_str());
  }
  std::printf(
      "With the package's unit, that is: systemctl enable --now annulus%s@NAME\n"
      "You may press Ctrl-C at any time, and repeat this command later.\n",
      config.cluster.transport == TransportKind::kDpdk ? "-dpdk" : "");
}

/// Returns the new servers that do not answer. Fails if one that does is unfit.
Result<std::vector<std::string>> absent_servers(const Config& config, const SplitPlan& plan) {
  const ClusterAnswers answers = ask_cluster(config);
  std::vector<std::string> absent;
  for (const std::string& server : plan.servers) {
    const std::string& replica = (*find_replica(config, server))->name;
    const NodeAnswer& answer = *std::ranges::find(answers.nodes, replica, &NodeAnswer::name);
    if (!answer.has_status()) {
      absent.push_back(server);
    } else if (Status fits = expect_room_for_copy(plan.group, server, answer.told); !fits) {
      return fits.error();
    }
  }
  return absent;
}

/// Returns the exit status.
int await_new_servers(const Config& config, const SplitPlan& plan, const Patience& patience) {
  std::vector<std::string> awaited;
  do {
    const auto absent = absent_servers(config, plan);
    if (!absent) return exit_status(absent.error());
    if (absent->empty()) return 0;
    if (awaited.empty()) print_how_to_start(config, *absent);
    if (awaited != *absent) std::printf("waiting for %s\n", server_list(*absent).c_str());
    std::fflush(stdout);
    awaited = *absent;
  } while (patience.wait());
  print_error(
      "no key has moved, because these servers do not answer: " + server_list(awaited) +
      ". Start them and repeat this command, or give up with `cluster remove` for each new server");
  return kNotDone;
}

int carry_out_split(const SplitArguments& arguments, const Config& config, const SplitPlan& plan) {
  const Patience patience(arguments.seconds);
  if (plan.progress != SplitPlan::Progress::kDividing) {
    if (const int status = await_new_servers(config, plan, patience)) return status;
    if (const Status kept = keep_keys_together(arguments, config); !kept) return exit_status(kept);
  }
  std::vector<NodeConfig> takers;
  for (const std::string& server : plan.servers) takers.push_back(**find_replica(config, server));
  PartitionMove move(config, plan.moved, takers, patience);
  if (const int status = move.run()) return status;
  print_server_groups(server_groups(config, move.report()));
  std::printf("Copy %s to the other servers. They need no restart.\n", config.path.c_str());
  return 0;
}

int split_group(const SplitArguments& arguments, const Config& config) {
  const auto given = parse_new_servers(arguments.hosts, arguments.client_hosts, arguments.devices);
  if (!given) return exit_status(given.error());
  const auto report = report_for_regrouping(config);
  if (!report) return exit_status(report.error());
  const auto plan = plan_split(config, *report, *given, arguments.group);
  if (!plan) return exit_status(plan.error());
  print_undivided_services(config.cluster);
  print_split_plan(*plan);
  if (plan->progress != SplitPlan::Progress::kDividing) {
    Status safe = expect_second_site(config, "the split", arguments.ignores_standbys,
                                     after_move(plan->moved));
    if (safe) safe = review_combined_keys(arguments, config);
    if (!safe) return exit_status(safe);
  }
  if (arguments.dry_run) {
    std::printf("Nothing was changed, because of --dry-run.\n");
    return 0;
  }
  if (plan->tables.empty()) return carry_out_split(arguments, config, *plan);
  if (const Status added = append_server_tables(config.path, plan->tables); !added)
    return exit_status(added);
  std::printf("Added the new servers to %s.\n", config.path.c_str());
  const Result<Config> longer = load_with_services(config.path);
  return longer ? carry_out_split(arguments, *longer, *plan) : exit_status(longer.error());
}

}  // namespace

void add_split_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<SplitArguments>();
  CLI::App* const split = cluster.add_subcommand(
      "split", "Move half of a group's keys to new servers, while the cluster serves");
  split
      ->add_option("hosts", arguments->hosts,
                   "Each new server as HOST or NAME=HOST, or its name if the file has its table")
      ->required();
  split->add_option("--group", arguments->group,
                    "A server of the group to divide (default: the fullest group)");
  split->add_flag("--keep-together", arguments->keep_together,
                  "Add tag rules for the keys that commands have combined");
  split->add_flag("--force", arguments->force,
                  "Split even if commands that combine keys will fail afterwards");
  split->add_flag("--dry-run", arguments->dry_run, "Only check, and print what would be done");
  split
      ->add_option("--client-hosts", arguments->client_hosts,
                   "Where Redis clients reach the new servers, such as a,b,c (default: the hosts)")
      ->delimiter(',')
      ->allow_extra_args(false);
  split
      ->add_option("--device", arguments->devices,
                   "Their DPDK device, given once or for each server")
      ->allow_extra_args(false);
  split
      ->add_option("--seconds", arguments->seconds, "Seconds to wait for the servers and the split")
      ->capture_default_str();
  add_ignore_standbys_flag(*split, arguments->ignores_standbys);
  add_config_option(*split, arguments->file);
  split->callback([arguments, &status] {
    const Result<Config> config = load_with_services(arguments->file);
    status = config ? split_group(*arguments, *config) : exit_status(config.error());
  });
}

}  // namespace annulus::tools
