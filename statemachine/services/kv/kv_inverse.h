// Takes back a key-value command that writes one key. The inverse is a copy of what the key held
// before; it never leaves the process.
#pragma once

#include <cstdint>
#include <vector>

#include "statemachine/services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// Copying a longer value would cost more than waiting for the command's decision.
constexpr std::uint32_t kInverseValueBytesMax = 64 * 1024;

/// Appends what restore_key() needs to bring `key` back to its present state. Returns false, with
/// nothing appended, if it is a collection or its value is too long.
bool save_key(const KvTable& table, Bytes key, std::uint64_t hash, std::vector<std::byte>& inverse);

/// Restores the key's entry and its counts of changes, whatever the memory limit is.
void restore_key(KvTable& table, KvTable::Owner& owner, Bytes inverse);

}  // namespace annulus::statemachine::kv
