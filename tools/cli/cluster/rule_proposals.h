// Turns a record of combined keys into the tag rules that would keep them together. A record misses
// what is rare, so a job queue that is recognized gets all the patterns that it can ever need.
#pragma once

#include <vector>

#include "services/redis/combinations/combination_record.h"
#include "tools/cli/cluster/combined_keys.h"

namespace annulus::tools {

/// The keys of all rules are in the first group, so it does not matter which rule covers a pattern.
std::vector<CombinedLine> propose_rules(const statemachine::kv::CombinationRecord& record,
                                        const statemachine::kv::TagRules& existing);

}  // namespace annulus::tools
