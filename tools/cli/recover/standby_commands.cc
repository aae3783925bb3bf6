#include "tools/cli/recover/standby_commands.h"

#include <sys/stat.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <bit>
#include <cinttypes>
#include <cstdio>
#include <filesystem>

#include "consensus/clock/host_clock.h"
#include "node/config/partitions.h"
#include "node/config/standbys.h"
#include "node/server/survey/cluster_answers.h"
#include "recovery/archive/archive_log.h"
#include "tools/cli/backup/backup_run.h"
#include "tools/cli/backup/backup_sources.h"
#include "tools/cli/backup/restore_folder.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

struct PromoteArguments {
  std::string file;
  std::string folder;
};

std::string standby_state(const NodeAnswer& standby) {
  if (!standby.has_status()) return standby.refusal.empty() ? "does not answer" : standby.refusal;
  const NodeStatus& told = standby.told;
  std::string text = "is at instance " + std::to_string(told.position.value_or(0));
  if (told.standby_lag_ms) text += ", " + std::to_string(*told.standby_lag_ms) + " ms behind";
  if (!told.waits.empty()) text += "; it " + told.waits;
  for (const std::string& fault : told.faults) text += "; it reports the fault " + fault;
  return text;
}

void print_standby_states(const ClusterConfig& cluster, const ClusterAnswers& answers) {
  const std::uint64_t all = raw(consensus::first_partitions(partition_count(cluster)));
  std::uint64_t held = 0;
  for (const NodeAnswer& node : answers.nodes) {
    if (!is_standby(cluster, node.name)) continue;
    std::printf("standby %s %s\n", node.name.c_str(), standby_state(node).c_str());
    if (node.told.position) held |= raw(node.told.partitions.value_or(consensus::kAllPartitions));
  }
  if (held == 0 || (held & all) == all) return;
  std::printf("warning: no standby holds partition %d, so the second site cannot be promoted\n",
              std::countr_one(held));
}

/// A standby that had everything at some time vouches for every state from its position on.
void print_loss(const ClusterAnswers& answers, std::int64_t asked_at_us, consensus::Instance kept) {
  std::optional<std::uint64_t> lag_ms;
  std::uint64_t decided = raw(kept);
  for (const NodeAnswer& node : answers.nodes) {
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
      asked_at_us - (static_cast<std::int64_t>(*lag_ms) + kStatusAgeMs) * 1'000;
  std::printf("May be lost: writes that were acknowledged after %s, by this machine's clock.\n",
              recovery::utc_text(at_us).c_str());
}

Error first_site_runs() {
  return Error{
      "a majority of the first site's acceptors is running, and would go on beside a promoted "
      "cluster; stop all of its servers first"};
}

/// The acceptors may be out of a tool's reach although a standby still follows them. A backup
/// without a quorum waits three seconds, so after one the lag of a standby that is cut off is
/// longer than this.
bool has_following_standby(const ClusterAnswers& answers) {
  constexpr std::uint64_t kFollowingLagMsMax = 2'000;
  return std::ranges::any_of(answers.nodes, [](const NodeAnswer& node) {
    return node.told.standby_lag_ms.value_or(UINT64_MAX) < kFollowingLagMsMax;
  });
}

Status promote(const PromoteArguments& arguments) {
  const Result<Config> config = load_backup_config(arguments.file);
  if (!config) return config.error();
  const ClusterConfig& cluster = config->cluster;
  std::vector<NewServer> servers;
  for (const ServerConfig& server : cluster.standby_servers) {
    if (!server.host.empty()) servers.push_back({server.name, server.host});
  }
  if (servers.empty()) {
    return Error{config->path +
                 ": has no server with a 'host' and standby = true; use the second site's file"};
  }
  const std::filesystem::path folder = std::filesystem::path(arguments.folder) / "";
  if (std::error_code failure; std::filesystem::exists(folder, failure)) {
    return Error{arguments.folder + ": exists already; name a new folder with --to"};
  }
  const std::int64_t asked_at_us = consensus::system_host_clock().calendar_us();
  const ClusterAnswers answers = ask_cluster(with_standbys(*config));
  if (has_quorum(answers)) return first_site_runs();
  print_standby_states(cluster, answers);
  BackupArguments backup{.file = arguments.file,
                         .directory = folder.parent_path().string() + ".backup",
                         .megabytes_per_second = 0,
                         .seconds = 10,
                         .without_quorum = true};
  for (const NodeAnswer& node : answers.nodes) {
    if (!node.has_status()) continue;
    backup.release = node.told.release;
    if (is_standby(cluster, node.name)) continue;
    std::printf("warning: %s of the first site still runs; stop it for good\n",
                node.display_name().c_str());
  }
  std::fflush(stdout);
  // A backup makes all further files private, but the servers' user has to read the folder.
  const mode_t usual_mask = umask(S_IRWXG | S_IRWXO);
  const auto taken = take_backup(backup);
  umask(usual_mask);
  if (!taken)
    return Error{taken.error().message + "\nSee \"If the promotion fails\" in the manual"};
  const auto copy = recovery::Backup::open(backup.directory);
  if (!copy) return copy.error();
  if (copy->manifest().had_quorum || has_following_standby(ask_cluster(with_standbys(*config)))) {
    return first_site_runs();
  }
  Status written = write_restore_folder(*config, *copy, std::move(servers), arguments.folder);
  if (written) print_loss(answers, asked_at_us, copy->manifest().instance);
  return written;
}

}  // namespace

void print_standbys(const Config& config) {
  if (config.cluster.standbys.empty()) return;
  print_standby_states(config.cluster, ask_cluster(with_standbys(config)));
}

void add_promote_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<PromoteArguments>();
  CLI::App* command = cluster.add_subcommand(
      "promote", "Found a new cluster from the standbys after the first site is lost");
  add_config_option(*command, arguments->file);
  command->add_option("--to", arguments->folder, "A new folder for the files of the new cluster")
      ->required();
  command->callback([arguments, &status] { status = exit_status(promote(*arguments)); });
}

}  // namespace annulus::tools
