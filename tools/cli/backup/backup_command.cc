// `annulus backup`: copies the state of a running cluster into a directory, or verifies such a
// copy.

#include <CLI/CLI.hpp>
#include <algorithm>
#include <bit>
#include <charconv>
#include <cinttypes>
#include <cstdio>

#include "node/assembly/backup_build.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/restore.h"
#include "node/assembly/restored_groups.h"
#include "recovery/archive/archive.h"
#include "tools/cli/backup/repartition.h"
#include "tools/cli/backup/verification.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/recorder/archive_check.h"
#include "tools/cli/recorder/recorder.h"
#include "tools/cli/replay/replay_commands.h"

namespace annulus::tools {
namespace {

using recovery::Manifest;

/// Replaces a text such as "12h" by its seconds. Returns what is wrong with it otherwise.
std::string period_to_seconds(std::string& text) {
  std::uint16_t count = 0;
  const std::string_view unit = std::from_chars(text.data(), text.data() + text.size(), count).ptr;
  for (const auto& [name, seconds] :
       {std::pair{"s", 1L}, {"m", 60L}, {"h", 3'600L}, {"d", 86'400L}}) {
    if (count == 0 || unit != name) continue;
    text = std::to_string(count * seconds);
    return "";
  }
  return "'" + text + "' is no period; write a number from 1 to 65535 and s, m, h or d, as in 12h";
}

void add_continuous_options(CLI::App& backup, RecorderSchedule& schedule) {
  CLI::Option* const continuous =
      backup.add_flag("--continuous")
          ->description("Keep running, and record every command between full backups")
          ->disable_flag_override()
          ->excludes("--without-quorum");
  for (CLI::Option* const option :
       {backup.add_option("--keep", schedule.keep_seconds, "How long each moment can be restored")
            ->default_str("7d"),
        backup
            .add_option("--full-every", schedule.full_every_seconds,
                        "The time between full backups")
            ->default_str("1d")}) {
    option->transform(CLI::Validator(period_to_seconds, ""))
        ->type_name("PERIOD")
        ->needs(continuous);
  }
}

Status back_up(const CLI::App& backup, const BackupArguments& arguments,
               const RecorderSchedule& schedule) {
  if (arguments.directory.empty()) return Error{"backup needs --to DIR; see --help"};
  if (backup.count("--continuous") != 0) return record_continuously(arguments, schedule);
  const auto taken = take_backup(arguments);
  return taken ? Status() : taken.error();
}

/// The groups of a divided state as the tables of replicas name them.
std::string groups_text(const Manifest& manifest) {
  std::string text;
  for (const recovery::BackupGroup& group : manifest.groups) {
    std::string numbers;
    for (std::uint64_t left = raw(group.partitions); left != 0; left &= left - 1) {
      numbers += (numbers.empty() ? "" : ", ") + std::to_string(std::countr_zero(left));
    }
    text += (text.empty() ? "" : " or ") + ("partitions = [" + numbers + "]");
  }
  return text;
}

Status verify_backup(const std::string& directory) {
  if (recovery::Archive::is_at(directory)) return verify_archive(directory);
  const auto backup = recovery::Backup::open(directory);
  if (!backup) return backup.error();
  if (Status intact = verify_and_describe(*backup); !intact) return intact;
  std::printf("A cluster that is restored from it can have id = 0x%" PRIx64 "\n",
              new_restored_id(backup->manifest()));
  const Manifest& manifest = backup->manifest();
  const std::size_t groups = manifest.groups.size();
  if (groups == 1) return {};
  if (std::ranges::count(manifest.settings, kHashTagsSetting) != 0 &&
      partitions_of(manifest.groups) == consensus::kAllSlices) {
    std::printf(
        "It keeps the %zu groups if it has at least %zu servers, and joins them otherwise\n",
        groups, kRestoredGroupReplicasMin * groups);
  } else {
    std::printf("Each of its replicas needs %s\n", groups_text(manifest).c_str());
  }
  return {};
}

}  // namespace

void add_backup_command(CLI::App& app, int& status, const std::string& release) {
  auto arguments = std::make_shared<BackupArguments>(BackupArguments{.release = release});
  CLI::App* backup = app.add_subcommand(
      "backup", "Copy the state of a running cluster into a directory, as of one instance");
  backup->require_subcommand(0, 1);
  add_config_option(*backup, arguments->file);
  backup->add_option("--to", arguments->directory,
                     "The directory. If it holds an earlier backup, only what is new is copied");
  backup
      ->add_option("--max-rate", arguments->megabytes_per_second,
                   "Copy at most so many MB per second; 0 is no limit")
      ->capture_default_str();
  backup
      ->add_option("--seconds", arguments->seconds,
                   "How long to wait for the cluster to provide its state")
      ->check(CLI::Range(1, 86'400))
      ->capture_default_str();
  backup->add_flag("--without-quorum", arguments->without_quorum,
                   "If the cluster has no quorum, save what its surviving replicas have. The last "
                   "acknowledged writes may be missing");
  auto schedule = std::make_shared<RecorderSchedule>();
  add_continuous_options(*backup, *schedule);
  CLI::App* verify = backup->add_subcommand(
      "verify", "Check every byte of a backup, and print an id for a cluster to restore it into");
  verify->add_option("directory", arguments->directory, "The backup's directory")->required();
  auto conversion =
      std::make_shared<RepartitionArguments>(RepartitionArguments{.release = release});
  CLI::App* repartition = backup->add_subcommand(
      "repartition",
      "Convert the backup of a cluster with one partition for one with several, or with hash_tags");
  repartition->add_option("directory", conversion->from, "The backup's directory")->required();
  add_config_option(*repartition, conversion->file, "Configuration file of the new cluster");
  repartition->add_option("--to", conversion->to, "An empty directory for the converted backup")
      ->required();
  repartition->add_flag(kAcceptBuildFlag, conversion->accepts_build, kAcceptBuildHelp);
  add_replay_commands(*backup, status, release);
  backup->callback([backup, arguments, schedule, conversion, verify, repartition, &status] {
    if (ran_replay_command(*backup)) return;
    const Status outcome = repartition->parsed() ? repartition_backup(*conversion)
                           : verify->parsed()    ? verify_backup(arguments->directory)
                                                 : back_up(*backup, *arguments, *schedule);
    std::fflush(stdout);
    status = exit_status(outcome);
  });
}

}  // namespace annulus::tools
