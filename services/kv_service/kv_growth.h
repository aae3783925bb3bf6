// Decides before an atomic group runs whether the key-value store has room for all of it.
#pragma once

#include <cstdint>
#include <span>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// True if no command of `group` for this table can be refused for lack of memory. `weight` is
/// that of the present state, and keys outside `held` belong to other partitions. `overdraft` may
/// be null.
bool group_fits(const KvTable& table, std::int64_t weight, const KeyClasses& held,
                std::uint8_t service, std::span<const AtomicCommand> group, Rules rules,
                Overdraft* overdraft);

}  // namespace annulus::statemachine::kv
