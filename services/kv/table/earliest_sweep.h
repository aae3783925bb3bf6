// Removes expired entries and fields at a tick of the clock, from level 7 on. Each class gives up
// its earliest ones, which the ExpiryIndex knows, so the work follows what is removed. All replicas
// must remove the same, so only a class's content and clock decide how many: a few at every tick,
// and one more for each entry with an expiry time that the class has gained. The sweep thus keeps
// pace with any writes, and yet takes short steps when many keys expire at once.
#pragma once

#include "services/kv/table/kv_sweep.h"

namespace annulus::statemachine::kv {

/// Returns true if it has left an expired entry or field. Every such sweep finds single entries, so
/// it ignores `options.searches`.
bool sweep_earliest(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes,
                    const SweepOptions& options);

}  // namespace annulus::statemachine::kv
