// `annulus cluster promote`: founds a new cluster from the state of the standbys, or rehearses
// that.
#include <sys/stat.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "consensus/clock/host_clock.h"
#include "node/assembly/backup_build.h"
#include "node/config/standbys.h"
#include "node/server/health/second_site.h"
#include "node/server/telemetry/telemetry.h"
#include "recovery/archive/archive_log.h"
#include "tools/cli/backup/backup_run.h"
#include "tools/cli/backup/restore_folder.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/config/config_here.h"
#include "tools/cli/process/scratch_directory.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::tools {
namespace {

struct PromoteArguments {
  std::string file;
  std::string folder;
  std::uint32_t seconds = 10;
  bool dry_run = false;
  bool accepts_build = false;
};

/// What the two sites say when the promotion begins.
struct BothSites {
  std::int64_t asked_at_us = 0;
  ClusterAnswers answers;
  SecondSite second;
  /// The addresses of the replicas whose states may be taken.
  std::vector<std::string> sources;
};

/// A standby that had everything at some time vouches for every state from its position on.
void print_loss(const BothSites& sites, consensus::Instance kept) {
  std::optional<std::uint64_t> lag_ms;
  std::uint64_t decided = raw(kept);
  for (const NodeAnswer& node : sites.answers.nodes) {
    const NodeStatus& told = node.told;
    decided = std::max(decided, told.decided.value_or(0));
    if (!told.standby_lag_ms || told.recovering || told.position > raw(kept)) continue;
    lag_ms = std::min(*told.standby_lag_ms, lag_ms.value_or(UINT64_MAX));
  }
  std::printf("\nKept: everything up to instance %" PRIu64 ", in all groups.\n", raw(kept));
  if (decided > raw(kept)) {
    std::printf("LOST: at least %" PRIu64 " later batches, which the first site had decided.\n",
                decided - raw(kept));
  }
  if (!lag_ms) {
    std::puts(
        "May be lost: all later writes. Their time is unknown, because no standby has caught up "
        "since it started.");
    return;
  }
  // A status is up to this old when it is sent.
  constexpr std::int64_t kStatusAgeMs = 250;
  const std::int64_t at_us =
      sites.asked_at_us - (static_cast<std::int64_t>(*lag_ms) + kStatusAgeMs) * 1'000;
  std::printf("May be lost: writes that were acknowledged after %s, by this machine's clock.\n",
              recovery::utc_text(at_us).c_str());
}

/// The copy of a rehearsal waits for an instance that the running first site orders, which no
/// promotion can. So the lag tells the loss.
void print_rehearsed_loss(const SecondSite& site) {
  std::uint64_t lag_ms = 0;
  for (const StandbyReport& each : site.standbys) {
    if (each.obstacle.empty()) lag_ms = std::max(lag_ms, each.told.standby_lag_ms.value_or(0));
  }
  std::printf("\nWould be lost with the first site: the writes of the last %" PRIu64 " ms.\n",
              lag_ms);
}

Error first_site_runs() {
  return Error{
      "a majority of the first site's acceptors is running, and would go on beside a promoted "
      "cluster; stop all of its servers first, or only rehearse with --dry-run"};
}

Status expect_first_site_stopped(const ClusterAnswers& answers) {
  if (Status heard = expect_no_refusing_acceptor(answers); !heard) return heard;
  return may_have_majority(answers) ? first_site_runs() : Status();
}

/// The acceptors may be out of a tool's reach although a standby follows them, or a node of the
/// first site works with them. A backup without a quorum waits three seconds, after which neither
/// says so any more if they have stopped.
bool shows_working_majority(const NodeAnswer& node) {
  constexpr std::uint64_t kFollowingLagMsMax = 2'000;
  if (node.kind == NodeKind::kAcceptor) return node.has_status() && node.told.waits.empty();
  return node.told.standby_lag_ms.value_or(UINT64_MAX) < kFollowingLagMsMax;
}

/// It waits for standbys that are starting. Surviving replicas of the first site may have more than
/// the standbys, or a group that those lack.
Result<BothSites> survey_both_sites(const PromoteArguments& arguments, const Config& config) {
  for (const Stopwatch waited;; usleep(250'000)) {
    BothSites sites{consensus::system_host_clock().calendar_us(), ask_both_sites(config)};
    const Status stopped = expect_first_site_stopped(sites.answers);
    if (!stopped && !arguments.dry_run) return stopped.error();
    sites.second = judge_second_site(config, sites.answers);
    for (const NodeAnswer& node : sites.answers.nodes) {
      if (!stopped || !node.has_status() || is_standby(config.cluster, node.name)) continue;
      if (standby_obstacle(node.told, false).empty()) sites.sources.push_back(node.address);
    }
    const bool is_possible = sites.second.can_take_over() || !sites.sources.empty();
    for (const StandbyReport& each : sites.second.standbys) {
      if (each.obstacle.empty()) sites.sources.push_back(each.address);
    }
    const bool may_improve = std::ranges::any_of(sites.second.standbys, [](const auto& each) {
      return each.has_status() && each.told.recovering;
    });
    if ((!is_possible || may_improve) && waited.seconds() < arguments.seconds) continue;
    if (is_possible) return sites;
    return Error{"the second site cannot take over: " + sites.second.obstacle};
  }
}

/// Finds what would keep the servers of this machine from starting with the new file.
Status expect_startable_here(const Config& old, const Config& promoted) {
  std::string text;
  for (const ServerConfig& server : old.cluster.standby_servers) {
    if (promoted.cluster.find_server(server.name) == nullptr ||
        !telemetry_served(telemetry_path(old.process.runtime, server.nodes.front()))) {
      continue;
    }
    for (const std::string& fault : faults_here(promoted, server.name)) text += "\n" + fault;
  }
  return text.empty() ? Status() : Error{"a promoted server could not start here:" + text};
}

void warn_of_servers(const Config& old, const Config& promoted, const BothSites& sites) {
  for (const StandbyReport& each : sites.second.standbys) {
    if (each.obstacle.empty()) continue;
    std::printf("warning: the standby %s %s\n", each.name.c_str(), each.obstacle.c_str());
    if (promoted.cluster.find(each.name) != nullptr) continue;
    std::printf("warning: the new cluster leaves it out; start it first, or use `cluster add`\n");
  }
  for (const NodeAnswer& node : sites.answers.nodes) {
    if (!node.has_status() || is_standby(old.cluster, node.name)) continue;
    if (may_have_majority(sites.answers)) break;
    std::printf("warning: %s of the first site still runs; stop it for good\n",
                node.display_name().c_str());
  }
  std::fflush(stdout);
}

Result<recovery::Backup> copy_state(const PromoteArguments& arguments, const BothSites& sites,
                                    const std::string& directory) {
  BackupArguments backup{.file = arguments.file,
                         .directory = directory,
                         .megabytes_per_second = 0,
                         .seconds = arguments.seconds,
                         .without_quorum = true,
                         .sources = sites.sources};
  for (const NodeAnswer& node : sites.answers.nodes) {
    if (node.has_status()) backup.release = node.told.release;
  }
  // A backup makes all further files private, but the servers' user has to read the folder.
  const mode_t usual_mask = umask(S_IRWXG | S_IRWXO);
  const auto taken = take_backup(backup);
  umask(usual_mask);
  if (taken) return recovery::Backup::open(directory);
  return Error{taken.error().message + "\nSee \"If the promotion fails\" in the manual"};
}

/// `folder` has no separator at its end.
Status promote_into(const PromoteArguments& arguments, const Config& config,
                    const std::string& folder) {
  const auto sites = survey_both_sites(arguments, config);
  if (!sites) return sites.error();
  const auto plan = plan_promotion(config, sites->second);
  if (!plan) return plan.error();
  warn_of_servers(config, plan->config, *sites);
  if (Status starts = expect_startable_here(config, plan->config); !starts) {
    if (arguments.dry_run) return starts;
    std::fprintf(stderr, "warning: %s\n", starts.error().message.c_str());
  }
  const auto copy = copy_state(arguments, *sites, folder + ".backup");
  if (!copy) return copy.error();
  if (!arguments.dry_run) {
    const ClusterAnswers later = ask_both_sites(config);
    if (Status stopped = expect_first_site_stopped(later); !stopped) return stopped;
    if (copy->manifest().had_quorum || std::ranges::any_of(later.nodes, shows_working_majority)) {
      return first_site_runs();
    }
  }
  if (!arguments.accepts_build) {
    if (Status same = expect_same_build(config.cluster, *copy); !same) return same;
  }
  const auto promoted =
      write_restore_folder(config, *copy, promoted_servers(config.cluster, sites->second), folder,
                           arguments.accepts_build);
  if (!promoted) return promoted.error();
  if (!arguments.dry_run) print_restore_steps(*promoted, folder, true);
  if (copy->manifest().had_quorum) {
    print_rehearsed_loss(sites->second);
  } else {
    print_loss(*sites, copy->manifest().instance);
  }
  return {};
}

Status promote(const PromoteArguments& arguments) {
  const Stopwatch stopwatch;
  const Result<Config> config = load_backup_config(arguments.file);
  if (!config) return config.error();
  if (config->cluster.standbys.empty()) {
    return Error{config->path +
                 ": has no server with a 'host' and standby = true; use the second site's file"};
  }
  if (arguments.folder.empty() && !arguments.dry_run) {
    return Error{"name a new folder for the cluster's files with --to"};
  }
  const std::filesystem::path folder = (std::filesystem::path(arguments.folder) / "").parent_path();
  if (std::error_code failure; std::filesystem::exists(folder, failure)) {
    return Error{arguments.folder + ": exists already; name a new folder with --to"};
  }
  if (!arguments.dry_run) return promote_into(arguments, *config, folder);
  // The folders of an earlier attempt may have the only copy of the state, and so stay untouched.
  const std::string parent = folder.has_parent_path() ? folder.parent_path() : ".";
  const ScratchDirectory scratch(parent, "rehearsal");
  if (scratch.path().empty()) {
    return Error{parent + ": cannot hold the rehearsal's copy of the state (" +
                 std::strerror(errno) + "); name a folder elsewhere with --to"};
  }
  if (Status done = promote_into(arguments, *config, scratch.path() + "/promoted"); !done) {
    return done;
  }
  std::printf(
      "The rehearsal took %.1f s, and its files are deleted. A promotion also has to copy them to "
      "the servers, and to start those.\n",
      stopwatch.seconds());
  return {};
}

}  // namespace

void add_promote_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<PromoteArguments>();
  CLI::App* command = cluster.add_subcommand(
      "promote", "Found a new cluster from the standbys after the first site is lost");
  add_config_option(*command, arguments->file);
  command->add_option("--to", arguments->folder, "A new folder for the files of the new cluster");
  command->add_flag("--dry-run", arguments->dry_run,
                    "Rehearse it, also while the first site runs, and keep no files");
  command
      ->add_option("--seconds", arguments->seconds,
                   "How long to wait for the standbys, and for their checkpoints")
      ->capture_default_str();
  command->add_flag(kAcceptBuildFlag, arguments->accepts_build, kAcceptBuildHelp);
  command->callback([arguments, &status] {
    const Status outcome = promote(*arguments);
    std::fflush(stdout);
    status = exit_status(outcome);
  });
}

}  // namespace annulus::tools
