#include "tools/cli/cluster/upgrade_command.h"

#include <CLI/CLI.hpp>
#include <chrono>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <thread>

#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/health/cluster_verdict.h"
#include "node/server/health/second_site.h"
#include "node/services.h"
#include "recovery/store/upgrade_images.h"
#include "services/kv/combinations/combination_record.h"
#include "tools/cli/cluster/combined_keys.h"
#include "tools/cli/cluster/member_changes.h"
#include "tools/cli/cluster/server_groups.h"
#include "tools/cli/cluster/upgrade_room.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using consensus::Versions;

struct UpgradeArguments {
  std::string file;
  std::uint16_t level = 0;  // 0: the highest that all nodes support
  double seconds = 10;
  bool dry_run = false;
  bool force = false;
  bool ignores_standbys = false;
  bool waits_for_images = false;
  bool json = false;
};

/// What the nodes of a cluster support, as far as they have said.
struct ClusterSupport {
  Versions active;
  Versions by_all;
  Versions by_any;
  std::string silent;  // the names of members that have not said
  std::string behind;  // the names of nodes that support less than others
};

/// Only replicas execute services, so all other nodes do for any version of them.
Versions supported_by(const NodeReport& node) {
  Versions versions = node.told.supports->newest;
  if (node.kind != NodeKind::kReplica)
    std::fill(versions.of.begin() + 1, versions.of.end(), UINT16_MAX);
  return versions;
}

void append_name(std::string& names, const NodeAnswer& node) {
  names += (names.empty() ? "" : ", ") + node.display_name();
}

/// A proxy counts while it runs, because it would not offer the commands of a later level.
ClusterSupport find_support(const ClusterReport& report) {
  ClusterSupport support{.active = report.members.versions};
  support.by_all.of.fill(UINT16_MAX);
  std::vector<const NodeReport*> answered;
  for (const NodeReport& node : report.nodes) {
    const bool is_member = node.is_member();
    if (!node.told.supports) {
      if (is_member) append_name(support.silent, node);
      continue;
    }
    if (!is_member && node.kind != NodeKind::kProxy) continue;
    answered.push_back(&node);
    const Versions its = supported_by(node);
    for (std::size_t i = 0; i < its.of.size(); ++i) {
      support.by_all.of[i] = std::min(support.by_all.of[i], its.of[i]);
    }
    support.by_any.raise_to(node.kind == NodeKind::kReplica ? its
                                                            : Versions::at_level(its.level()));
  }
  for (const NodeReport* node : answered) {
    if (!supported_by(*node).covers(support.by_any)) append_name(support.behind, *node);
  }
  return support;
}

/// Lists those that are higher than `base`, as in "feature level 2, seats version 3".
std::string versions_text(const Config& config, const Versions& versions,
                          const Versions& base = Versions::at_level(0)) {
  std::string text;
  for (std::size_t id = 0; id <= config.cluster.services.size() && id < versions.of.size(); ++id) {
    if (versions.of[id] <= base.of[id]) continue;
    text += text.empty() ? "" : ", ";
    text += id == 0 ? "feature level " : config.cluster.services[id - 1].name + " version ";
    text += std::to_string(versions.of[id]);
  }
  return text;
}

Result<Versions> choose_target(const UpgradeArguments& arguments, const Config& config,
                               const ClusterSupport& support) {
  const std::string stays = "the cluster stays at " + versions_text(config, support.active) + ": ";
  if (!support.silent.empty()) {
    return Error{stays + "these members do not answer: " + support.silent +
                 ". Start them with the new release, or remove them, and try again"};
  }
  const std::string level = std::to_string(arguments.level);
  if (arguments.level != 0 && arguments.level < support.active.level()) {
    return Error{stays + "a feature level cannot be lowered. To get back to level " + level +
                 ", restore a backup of before the upgrade"};
  }
  if (arguments.level > support.by_any.level()) {
    return Error{stays + "no node supports feature level " + level +
                 ". Install a release that does on every machine, one at a time"};
  }
  Versions target = support.by_all;
  if (arguments.level != 0) target.of[0] = arguments.level;
  // An upgrade that can change nothing is a mistake while only some nodes have the new release.
  const bool is_premature =
      arguments.level == 0 && support.active.covers(target) && !support.behind.empty();
  if (support.by_all.covers(target) && !is_premature) return target;
  return Error{stays + "these nodes do not support " +
               versions_text(config, support.by_any, support.by_all) + ": " + support.behind +
               ". Restart them with the new release, and try again"};
}

/// Fails if the replicas have recorded transactions that the groups will refuse from level 8 on.
Status review_transactions(const Config& config) {
  const std::string way_out = "repeat the command with --force";
  Result<std::vector<TagRule>> rules = std::vector<TagRule>();
  if (has_slices(config.cluster) && service_id(config.cluster.services, "kv") != 0) {
    rules = list_tag_rules(config);
  }
  Result<CombinedKeys> found = rules ? find_combined_keys(config, *rules) : rules.error();
  if (!found) return Error{found.error().message + ". To upgrade without that check, " + way_out};
  std::erase_if(found.value().lines, [](const CombinedLine& line) {
    return !line.command.starts_with(statemachine::kv::kUnboundedTransaction);
  });
  if (found->lines.empty()) return {};
  return Error{combined_keys_text(*found) +
               "After the upgrade, these transactions fail with CROSSSLOT if they write in several "
               "groups. Keep their keys together with `" +
               program_name() + " cluster tags add` or a common {tag}, or " + way_out};
}

void print_outcome(const UpgradeArguments& arguments, const Config& config, const Versions& before,
                   const Versions& after) {
  const bool rises = !before.covers(after);
  if (arguments.json) {
    const nlohmann::json outcome = {{"feature_level", after.level()},
                                    {"service_versions", listed_service_versions(after)},
                                    {"changed", rises && !arguments.dry_run}};
    std::printf("%s\n", outcome.dump().c_str());
    return;
  }
  const char* const verb = !rises              ? "is already at"
                           : arguments.dry_run ? "can be upgraded to"
                                               : "is now at";
  std::printf("the cluster %s %s\n", verb, versions_text(config, after).c_str());
}

Status wait_for_images(const Config& config, const Versions& versions, double seconds) {
  if (config.cluster.durability != Durability::kDisk) return {};
  const std::uint64_t upgrades = recovery::count_service_upgrades(versions);
  const auto begun = std::chrono::steady_clock::now();
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    const ClusterReport report = make_report(config, ask_cluster(config));
    std::string behind;
    for (const NodeReport& node : report.nodes) {
      const bool is_done = node.told.upgrades_stored >= upgrades;
      if (node.kind == NodeKind::kReplica && node.is_member() && !is_done)
        append_name(behind, node);
    }
    if (behind.empty() || upgrades == 0) return {};
    if (std::chrono::steady_clock::now() - begun < std::chrono::duration<double>(seconds)) continue;
    return Error{"the upgrade is active, but not all replicas have written their images yet: " +
                 behind + ". Keep the older versions' code, and repeat this with more --seconds"};
  }
}

/// A replica knows its use of memory only once it has loaded, which it may not have after a start.
Status await_room(const Config& config, ClusterReport report, consensus::Rules target,
                  double seconds) {
  const auto loads = [](const NodeReport& node) { return node.standing == NodeState::kRecovers; };
  const auto until = std::chrono::steady_clock::now() + std::chrono::duration<double>(seconds);
  for (;; report = make_report(config, ask_cluster(config))) {
    Status fits = check_room_for_upgrade(report, target);
    if (fits || std::ranges::none_of(report.nodes, loads)) return fits;
    if (std::chrono::steady_clock::now() >= until) return fits;
    std::this_thread::sleep_for(std::chrono::milliseconds(200));
  }
}

Status expect_standbys_support(const UpgradeArguments& arguments, const Config& config,
                               const Versions& target) {
  const auto upgraded = [&](StandbyReport& standby) {
    const Versions newest = standby.told.supports.value_or(consensus::VersionSupport{}).newest;
    if (newest.covers(target)) return;
    standby.obstacle = "does not support " + versions_text(config, target, newest) +
                       ", and so stops; restart it with the new program";
  };
  return expect_second_site(config, "the upgrade", arguments.ignores_standbys, upgraded);
}

int upgrade(const UpgradeArguments& arguments, const Config& config) {
  Result<MemberList> members = members_now(config);
  if (!members) return exit_status(members.error());
  const ClusterReport report = make_report(config, ask_cluster(config));
  const ClusterSupport support = find_support(report);
  const Result<Versions> target = choose_target(arguments, config, support);
  if (!target) return exit_status(target.error());
  if (!support.active.covers(*target)) {
    const Status follows = expect_standbys_support(arguments, config, *target);
    if (!follows) return exit_status(follows);
  }
  if (const Status fits = await_room(config, report, target->rules(), arguments.seconds); !fits) {
    return exit_status(fits.error());
  }
  const bool gains_credit =
      target->rules().has_shared_credit() && !support.active.rules().has_shared_credit();
  if (gains_credit && !arguments.force && has_several_groups(config, *members)) {
    if (const Status reviewed = review_transactions(config); !reviewed) {
      return exit_status(reviewed.error());
    }
  }
  if (!arguments.dry_run && !support.active.covers(*target)) {
    const consensus::Change change{.operation = new_operation(),
                                   .verb = consensus::ChangeVerb::kUpgrade,
                                   .kind = consensus::JoinKind::kAcceptor,
                                   .versions = *target};
    const int status = carry_out(config, change, Patience(arguments.seconds), members.value());
    if (status != 0) return status;
  }
  print_outcome(arguments, config, support.active, *target);
  if (!arguments.waits_for_images) return 0;
  const Status written = wait_for_images(config, *target, arguments.seconds);
  if (written && !arguments.json) std::puts("no checkpoint needs an older version of a service");
  return written ? 0 : exit_status(written.error());
}

}  // namespace

std::string versions_line(const Config& config, const ClusterReport& report) {
  if (!report.has_history()) return "the feature level is not known yet";
  ClusterSupport support = find_support(report);
  for (const StandbyReport& each : report.second_site.value_or(SecondSite{}).standbys) {
    if (!each.told.supports || !each.told.supports->newest.covers(support.by_any))
      append_name(support.behind, each);
  }
  const std::string active = versions_text(config, support.active);
  if (support.active.covers(support.by_any)) return active;
  const std::string newest = versions_text(config, support.by_any);
  if (support.behind.empty() && support.silent.empty()) {
    return active + "; all nodes support " + newest + ", which " + program_name() +
           " cluster upgrade turns on";
  }
  const std::string separator = support.behind.empty() || support.silent.empty() ? "" : ", ";
  return active + "; an upgrade to " + newest + " waits for " + support.behind + separator +
         support.silent;
}

void add_upgrade_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<UpgradeArguments>();
  CLI::App* command = cluster.add_subcommand(
      "upgrade",
      "Raise the feature level and the services' versions to what all nodes support. Older "
      "releases cannot run the cluster afterwards");
  add_config_option(*command, arguments->file);
  command
      ->add_option("--level", arguments->level,
                   "The feature level to go to, instead of the highest that all nodes support")
      ->check(CLI::Range(1, UINT16_MAX));
  command->add_flag("--dry-run", arguments->dry_run, "Only print what would be done");
  command->add_flag("--force", arguments->force,
                    "Upgrade although recorded transactions may then fail with CROSSSLOT");
  command
      ->add_flag("--wait-for-images", arguments->waits_for_images,
                 "Also wait until no replica's checkpoint needs an older version of a service")
      ->excludes("--dry-run");
  command->add_option("--seconds", arguments->seconds, "How many seconds to wait for the change")
      ->capture_default_str();
  add_ignore_standbys_flag(*command, arguments->ignores_standbys);
  command->add_flag("--json", arguments->json, "Print JSON");
  command->callback([arguments, &status] {
    const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
    status = config ? upgrade(*arguments, *config) : exit_status(config.error());
  });
}

}  // namespace annulus::tools
