// Gives the tree of one key to another key, without reading its items. Between key classes, whole
// segments change their class and the pages get new numbers; see PageHeap::hand_over().
#pragma once

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// `from` is a collection that is not packed, and `to` has no entry. The tree lies at `from_hash`,
/// where earlier tag rules may have placed it. The caller writes the journal and the undo log.
void move_tree(KvTable& table, KvTable::Owner& owner, Bytes from, std::uint64_t from_hash,
               Bytes to);

}  // namespace annulus::statemachine::kv
