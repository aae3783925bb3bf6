// Converts a table to the placement of a cluster with `hash_tags` or with partitions. The service
// calls it when it learns of those settings. The table has all key classes, and nobody else uses
// it. The conversions ignore the memory limit, and do nothing to a table that has had them.
#pragma once

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv::redis {

/// Makes the table place keys by their hash tags, and moves those that it has.
void place_keys_by_tag(KvTable& table, KvTable::Owner& owner);

/// Places the keys by their tags, and copies the functions and the budgets of scripts to every
/// place where a partition looks for them.
void prepare_for_partitions(KvTable& table, KvTable::Owner& owner);

}  // namespace annulus::statemachine::kv::redis
