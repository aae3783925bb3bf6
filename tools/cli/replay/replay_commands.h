// `annulus backup extract` writes a moment of a continuous backup as an ordinary backup, and
// `annulus backup find` lists the commands before which an operator may want to stop.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "dataplane/result.h"

namespace CLI {
class App;
}

namespace annulus::tools {

/// Adds both commands to `backup`, whose own callback must not act if ran_replay_command().
void add_replay_commands(CLI::App& backup, int& status, const std::string& release);
bool ran_replay_command(const CLI::App& backup);

struct ExtractArguments {
  std::string from;
  std::string to;
  // One of these three names the moment.
  std::optional<std::string> time;
  std::optional<std::string> before;
  bool latest = false;
  std::string release;
  bool accepts_build = false;
};
Status extract_backup(const ExtractArguments& arguments);

struct FindArguments {
  std::string from;
  // Without these two it finds flushes.
  std::optional<std::string> key;
  std::optional<std::string> containing;
  std::uint32_t database = 0;
  std::optional<std::string> since;
  std::optional<std::string> until;
  bool accepts_build = false;
};
/// It continues behind damage and gaps where it can, and fails at the end.
Status find_commands(const FindArguments& arguments);

}  // namespace annulus::tools
