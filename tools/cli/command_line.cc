#include "tools/cli/command_line.h"

#include <fcntl.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/health/second_site.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

const auto kAny = [](const CLI::App*) { return true; };

std::vector<std::string> names(const CLI::App& app) {
  std::vector<std::string> names;
  for (const CLI::App* each : app.get_subcommands(kAny)) names.push_back(each->get_name());
  return names;
}

std::string meant(const std::string& word, const std::vector<std::string>& known) {
  const std::string near = nearest_name(word, known);
  return near.empty() ? "" : "; did you mean '" + near + "'?";
}

/// The first word that stands where a subcommand must, and is none; `at` is whose it would be.
std::string stranger(const CLI::App*& at, const std::vector<std::string>& words) {
  for (const std::string& word : words) {
    const std::vector<std::string> known = names(*at);
    if (known.empty() || word.empty() || word[0] == '-') break;
    if (std::find(known.begin(), known.end(), word) == known.end()) return word;
    at = at->get_subcommand(word);
  }
  return "";
}

/// In the order in which they were given, with what may have been meant by the first.
std::string unexpected(const CLI::App& app) {
  const CLI::App* at = &app;
  while (!at->get_subcommands().empty()) at = at->get_subcommands().back();
  std::vector<std::string> options;
  for (const CLI::Option* option : at->get_options()) {
    for (const std::string& name : option->get_lnames()) options.push_back("--" + name);
  }
  const std::vector<std::string> left = app.remaining(true);
  std::string text = at->get_name() + ": not expected:";
  for (const std::string& each : left) text += " " + each;
  const std::string hint = left.empty() ? "" : meant(left.front(), options);
  return text + (hint.empty() ? "; see " : hint + " See ") + "--help";
}

}  // namespace

CLI::Option* add_config_option(CLI::App& command, std::string& file, const std::string& description,
                               const std::string& names) {
  file = "/etc/annulus/cluster.toml";
  return command.add_option(names, file, description)->capture_default_str();
}

void add_ignore_standbys_flag(CLI::App& command, bool& is_given) {
  command.add_flag(kIgnoreStandbysFlag, is_given,
                   "Go on even if the standbys could not be promoted afterwards");
}

Status expect_writable(const std::string& path, const std::string& option) {
  if (path.empty()) return {};
  const bool existed = std::filesystem::exists(path);
  const int file = open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
  if (file < 0) {
    return Error{path + ": cannot be written (" + std::strerror(errno) +
                 "); name another file with " + option};
  }
  close(file);
  if (!existed) unlink(path.c_str());
  return {};
}

int run_command_line(CLI::App& app, int argc, char** argv, const int& status) {
  std::vector<std::string> words(argv + 1, argv + argc);
  if (!words.empty() && words.front() == "help") {  // `help dev` is `dev --help`
    words.erase(words.begin());
    words.push_back("--help");
  }
  const CLI::App* at = &app;
  if (const std::string word = stranger(at, words); !word.empty()) {
    std::string all;
    for (const std::string& name : names(*at)) all += (all.empty() ? "" : ", ") + name;
    const std::string hint = meant(word, names(*at));
    print_error("'" + at->get_name() + "' has no subcommand '" + word + "'" +
                (hint.empty() ? "; it has: " + all : hint));
    return 1;
  }
  std::reverse(words.begin(), words.end());  // as parse() wants them
  try {
    app.parse(std::move(words));
  } catch (const CLI::ExtrasError&) {
    print_error(unexpected(app));
    return 1;
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : 1;  // CLI11 has a status for each kind of mistake.
  }
  return status;
}

}  // namespace annulus::tools
