// Converts the state of a cluster with one partition to that of a cluster with several. The service
// calls it when it is first told which key classes it holds.
#pragma once

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv::redis {

/// Makes the table place keys by their hash tags, and moves those that it has. It also copies the
/// functions and the budgets of scripts to every place where a partition looks for them. The table
/// has all key classes, and nobody else uses it. It ignores the memory limit.
void place_keys_by_tag(KvTable& table, KvTable::Owner& owner);

}  // namespace annulus::statemachine::kv::redis
