// The command lines of `annulus backup extract` and `annulus backup find`.
#include <CLI/CLI.hpp>

#include "node/assembly/backup_build.h"
#include "tools/cli/commands.h"
#include "tools/cli/replay/replay_commands.h"

namespace annulus::tools {
namespace {

/// CLI11 would take an empty text for an absent option.
CLI::Option* add_optional_text(CLI::App& command, const char* name,
                               std::optional<std::string>& text, const char* description) {
  return command.add_option_function<std::string>(
      name, [&text](const std::string& given) { text = given; }, description);
}

void add_extract_command(CLI::App& backup, int& status, const std::string& release) {
  auto arguments = std::make_shared<ExtractArguments>(ExtractArguments{.release = release});
  CLI::App& extract = *backup.add_subcommand(
      "extract", "Write one moment of a continuous backup as an ordinary backup");
  extract.add_option("directory", arguments->from, "The continuous backup")->required();
  extract.add_option("--to", arguments->to, "An empty directory for the result")->required();
  add_optional_text(extract, "--before", arguments->before,
                    "Stop just before the command at this position, which `backup find` prints");
  add_optional_text(extract, "--time", arguments->time,
                    "Stop at this time, such as 2030-01-01T12:00:00Z")
      ->excludes("--before");
  extract.add_flag("--latest", arguments->latest, "Stop at the end of the log")
      ->excludes("--before", "--time");
  extract.add_flag(kAcceptBuildFlag, arguments->accepts_build, kAcceptBuildHelp);
  extract.callback([arguments, &status] { status = exit_status(extract_backup(*arguments)); });
}

void add_find_command(CLI::App& backup, int& status) {
  auto arguments = std::make_shared<FindArguments>();
  CLI::App& find = *backup.add_subcommand(
      "find", "List the flushes in a continuous backup, with their times and positions");
  find.add_option("directory", arguments->from, "The continuous backup")->required();
  add_optional_text(find, "--key", arguments->key,
                    "List the changes of this key, or the writes to this entity, instead");
  find.add_option("--database", arguments->database, "The database of that key")
      ->check(CLI::Range(0, 15))
      ->needs("--key")
      ->capture_default_str();
  add_optional_text(find, "--containing", arguments->containing,
                    "List the writes of any service that contain this text instead")
      ->excludes("--key");
  add_optional_text(find, "--since", arguments->since,
                    "Begin at this time, such as 2030-01-01T12:00:00Z. That shortens the replay");
  add_optional_text(find, "--until", arguments->until, "End at this time");
  find.add_flag(kAcceptBuildFlag, arguments->accepts_build, kAcceptBuildHelp);
  find.callback([arguments, &status] { status = exit_status(find_commands(*arguments)); });
}

}  // namespace

void add_replay_commands(CLI::App& backup, int& status, const std::string& release) {
  add_find_command(backup, status);
  add_extract_command(backup, status, release);
}

bool ran_replay_command(const CLI::App& backup) {
  return backup.got_subcommand("find") || backup.got_subcommand("extract");
}

}  // namespace annulus::tools
