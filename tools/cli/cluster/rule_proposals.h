// Turns a record of combined keys into the tag rules that would keep them together. A record misses
// what is rare, so a job queue that is recognized gets all the patterns that it can ever need,
// and any other key can get the pattern of its whole family.
#pragma once

#include <vector>

#include "services/kv/combinations/combination_record.h"
#include "tools/cli/cluster/combined_keys.h"

namespace annulus::tools {

/// The keys of all rules are in the first group, so it does not matter which rule covers a pattern.
/// With `too_large`, each pattern is widened to its widest family that is not among those.
std::vector<CombinedLine> propose_rules(const statemachine::kv::CombinationRecord& record,
                                        const statemachine::kv::TagRules& existing,
                                        const FamilySizes* too_large = nullptr);

/// Sets the lines of `found` to the widest families that leave a split worthwhile, and notes those
/// that are too large.
Status propose_families(const statemachine::kv::CombinationRecord& record,
                        const statemachine::kv::TagRules& existing, const MeasureRules& measure,
                        CombinedKeys& found);

}  // namespace annulus::tools
