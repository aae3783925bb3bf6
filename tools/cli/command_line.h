// What the command line itself is asked: `help`, `--version`, and what was meant by a word that is
// none of its own.
#pragma once

#include <string>

#include "dataplane/result.h"
#include "node/config/program_name.h"

namespace CLI {
class App;
class Option;
}  // namespace CLI

namespace annulus::tools {

/// Parses, and thereby runs the subcommand, whose exit status is `status`. Returns that of the
/// process.
int run_command_line(CLI::App& app, int argc, char** argv, const int& status);

/// Adds an option for the configuration file, whose default is the file of the Debian package.
CLI::Option* add_config_option(CLI::App& command, std::string& file,
                               const std::string& description = "Configuration file",
                               const std::string& names = "--config");

/// Adds the flag with which an operation goes on although it leaves the second site useless.
void add_ignore_standbys_flag(CLI::App& command, bool& is_given);

/// Fails if a file cannot be written that is to hold what a long run finds: before that run. "" is
/// no file. `option` names it.
Status expect_writable(const std::string& path, const std::string& option);

}  // namespace annulus::tools
