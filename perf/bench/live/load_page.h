// The page that `annulus bench load --page` writes. People pass it on, so it is made only from
// figures, from what the servers publish without a password, and from the findings of `doctor`.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "perf/bench/live/load_summary.h"
#include "tools/cli/doctor/machine.h"

namespace annulus::bench {

/// Each has a subject, such as "client", and a text.
using LoadConditions = std::vector<std::pair<std::string, std::string>>;

struct LoadPage {
  std::string outcome;  // It names the limit, or says why the run has ended early.
  LoadConditions conditions = {};
  std::vector<ObservedStep> steps = {};
  int trace_seconds = 1;
  std::vector<std::string> servers = {};        // all that are known, whether or not they answer
  std::vector<std::string> local_servers = {};  // those that `findings` cover
  std::vector<doctor::Finding> findings = {};
  /// What the servers reported after the run. Only this explains a step that was not completed.
  std::optional<std::vector<ServerReport>> at_end = {};
};

/// Returns a page that refers to no other file. It says so wherever a part is missing.
std::string to_html(const LoadPage& page);

}  // namespace annulus::bench
