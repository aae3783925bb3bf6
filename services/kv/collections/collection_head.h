// What an entry holds in place of a string if its key is a collection. The value begins with the
// number of the root page. If that is 0 the collection is packed, and an item run follows
// (item_run.h). Otherwise the value is a TreeHead. A collection is packed exactly if it weighs at
// most kPackedWeightMax, so apart from the root's number the value depends on the content alone.
#pragma once

#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::kv {

/// These numbers are stored.
enum class KvType : std::uint8_t {
  kString = 0,
  kList = 1,
  kSet = 2,
  kSortedSet = 3,
  kHash = 4,
  kStream = 5,
};
constexpr KvType kLastType = KvType::kStream;

constexpr std::uint32_t kPackedWeightMax = 2'048;

struct TreeHead {
  u32le root{};
  u64le count{};
  u64le weight{};  // of all items
  /// The sum of the hashes of the items. In a list each is first mixed with that of the one before.
  u64le hash{};
};
static_assert(sizeof(TreeHead) == 28);

/// The head in the value of a collection, or null if that is packed.
inline const TreeHead* tree_in(const std::byte* value) {
  const bool is_packed = *reinterpret_cast<const u32le*>(value) == 0;
  return is_packed ? nullptr : reinterpret_cast<const TreeHead*>(value);
}

}  // namespace annulus::statemachine::kv
