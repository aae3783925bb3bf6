// Runs all checks of `annulus doctor`, for that command and for the page of `annulus bench load`.
#pragma once

#include <string>
#include <vector>

#include "tools/cli/doctor/nodes.h"

namespace annulus::doctor {

/// Checks this machine, and what check_nodes() checks for `name` unless `config` is null. With a
/// configuration, what only some nodes need is missed only if these are among them.
std::vector<Finding> examine(const tools::Config* config, const std::string& name,
                             const TrialSeconds& trials = {});

}  // namespace annulus::doctor
