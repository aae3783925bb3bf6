// The growth bound of the commands that move one item between two collections.
#pragma once

#include <algorithm>
#include <cstdint>

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_table.h"
#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

/// Arguments 1 and 2 are the source and the destination. The item weighs the same in both, whatever
/// its size. What remains is a new entry for the destination, and the rounding of the source's.
inline std::uint32_t move_growth(Arguments arguments) {
  if (arguments[1] == arguments[2]) return 0;
  const std::size_t key_bytes =
      std::min<std::size_t>(kMarkedPrefixBytes + arguments[2].size(), kKeyBytesMax);
  return entry_weight(key_bytes, KvEntry::kExtensionBytes + sizeof(TreeHead)) + kGranuleBytes;
}

}  // namespace annulus::statemachine::kv::redis
