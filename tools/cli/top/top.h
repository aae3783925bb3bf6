// The screen of `annulus top`: the verdict of this machine's processes, and then their counters.
#pragma once

#include <string>
#include <vector>

#include "tools/cli/top/screen.h"

namespace annulus::tools {

/// Returns the first lines of the screen, from the StatusPage::report() of each process.
std::vector<std::string> render_verdict(const std::vector<std::string>& reports);

/// Returns the tables of what happened between two rounds of snapshot_json(). A process that is
/// only in `current` counts from its start.
std::vector<std::string> render_tables(const std::vector<std::string>& previous,
                                       const std::vector<std::string>& current);

}  // namespace annulus::tools
