// Converts a table to the placement of a cluster with `hash_tags` or with partitions. The service
// calls it when it learns of those settings. Nobody else uses the table meanwhile.
// The conversions ignore the memory limit, and do nothing to a table that has had them.
#pragma once

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv::redis {

/// Makes the table place keys by their hash tags, and moves those that it has.
void place_keys_by_tag(KvTable& table, KvTable::Owner& owner);

/// Places the keys by their tags, and marks the table as partitioned. It changes no key of a table
/// that has `hash_tags`, whose classes therefore need not be loaded yet.
void prepare_for_partitions(KvTable& table, KvTable::Owner& owner);

/// Puts the functions and the stored scripts where a group that keeps only `kept` of the `held`
/// classes looks for them. Returns false if it has changed nothing.
bool copy_scripts_for_split(KvTable& table, KvTable::Owner& owner, const KeyClasses& held,
                            const KeyClasses& kept);

}  // namespace annulus::statemachine::kv::redis
