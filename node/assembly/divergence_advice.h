// What a replica's log and the status add to a report of replicas whose states differ.
#pragma once

#include <string>
#include <vector>

namespace annulus::tools {

inline bool is_built_in_service(const std::string& name) { return name == "kv" || name == "btree"; }

/// Returns sentences that name those of `services` that are not built in, or "" if there are none.
/// They begin with the full stop of the sentence before them, and have no final one.
std::string divergence_advice(const std::vector<std::string>& services);

}  // namespace annulus::tools
