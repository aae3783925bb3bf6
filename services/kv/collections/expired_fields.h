// What sweeps and WATCH need to do with the expired fields of a hash, outside of any Redis command.
// In both functions, `entry` has kHasFieldTimes and has not expired.
#pragma once

#include <cstdint>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// Counts the fields that have expired and are not removed yet.
std::uint64_t count_expired_fields(KvTable& table, KvTable::Owner& owner, const KvEntry& entry);

/// Removes a share of the expired fields, at least one, and takes their cost off `budget`, which
/// may become negative. A short field costs 1. Returns true if some are left. Entries may move.
bool sweep_expired_fields(KvTable& table, KvTable::Owner& owner, const KvEntry& entry,
                          std::int64_t& budget);

}  // namespace annulus::statemachine::kv
