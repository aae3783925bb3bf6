// Walks over all entries of a table, some at a time, while the table changes in between.
#pragma once

#include <cstdint>
#include <vector>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// A cursor is a key class and a position in it, as one number. A scan starts at 0.
constexpr std::uint64_t kScanEnd = std::uint64_t{kKeyClasses} << 32;

/// Lists entries in the order of cursors, starting at `from`: `most` or a few more, and only those
/// of one segment. Returns the next cursor.
std::uint64_t scan_entries(const KvTable& table, std::uint64_t from, std::size_t most,
                           std::vector<const KvEntry*>& entries);

}  // namespace annulus::statemachine::kv
