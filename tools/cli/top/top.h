// The screen of `annulus top`: the verdict of this machine's processes, and then their counters.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

namespace annulus::tools {

constexpr std::size_t kTopColumns = 80;

/// Returns the first lines of the screen, from the StatusPage::report() of each process.
std::vector<std::string> render_verdict(const std::vector<std::string>& reports);

/// Returns the tables of what happened between two rounds of snapshot_json(). A process that is
/// only in `current` counts from its start.
std::vector<std::string> render_tables(const std::vector<std::string>& previous,
                                       const std::vector<std::string>& current);

}  // namespace annulus::tools
