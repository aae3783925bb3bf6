// Removes expired entries as the feature levels below 4 do. kv_sweep.h replaces it.
//
// A state has to be the same on all replicas, whatever their segments look like, and whichever key
// classes they have loaded. So the content of each class alone decides what is removed: all expired
// entries in one range of its positions. The more entries it has, the shorter that range is, and
// each advance takes the next range.
#pragma once

#include <string>
#include <vector>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// Removes enough that the state does not fill with expired entries, and so few that no command
/// waits long.
void sweep_expired(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes);

/// Returns the stored keys of the first `count_max` expired entries of a class, in the order of
/// their positions. They are the same on all replicas.
std::vector<std::string> find_expired(KvTable& table, std::uint32_t key_class,
                                      std::size_t count_max);

}  // namespace annulus::statemachine::kv
