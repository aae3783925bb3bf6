// What the table knows about a hash whose fields expire. It is the first item of that hash, so the
// journal, the undo log and copies of the key carry it like any other. If the hash is not packed,
// its entry repeats it behind the TreeHead. FieldTimers keeps it up to date.
#pragma once

#include <cstddef>
#include <string_view>

#include "services/kv/collections/collection_head.h"
#include "services/kv/collections/item_run.h"

namespace annulus::statemachine::kv {

struct FieldTimes {
  /// No other item of a hash has this key, not even in the hashes of the internal key space.
  static constexpr std::string_view kKey{"\0", 1};

  u64le count{};  // of the fields that have an expiry time
  u64le first{};  // the earliest of their times
  u64le end{};    // the latest of them if every field has one, and otherwise 0

  static bool is_in(const Item& item) {
    return item.key == kKey && item.value.size() == sizeof(FieldTimes);
  }
};
static_assert(sizeof(FieldTimes) == 24);

struct TimedTreeHead {
  TreeHead tree;
  FieldTimes times;
};
static_assert(sizeof(TimedTreeHead) == 52);

/// `value` is that of an entry with kHasFieldTimes.
[[gnu::noinline, gnu::pure]] inline const FieldTimes& field_times_in(const std::byte* value) {
  if (tree_in(value) != nullptr) return reinterpret_cast<const TimedTreeHead*>(value)->times;
  const RunView run(reinterpret_cast<const char*>(value) + sizeof(TreeHead::root));
  return *reinterpret_cast<const FieldTimes*>(decode_item(run[0]).value.data());
}

}  // namespace annulus::statemachine::kv
