// The categories of commands, such as @read, which permissions and COMMAND use. They derive from
// the rows of the command table.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis::acl {

/// Redis lists them in this order. The last one is our own.
constexpr auto kCategoryNames = std::to_array<std::string_view>(
    {"keyspace", "read",        "write",      "set",         "sortedset", "list",  "hash", "string",
     "bitmap",   "hyperloglog", "geo",        "stream",      "pubsub",    "admin", "fast", "slow",
     "blocking", "dangerous",   "connection", "transaction", "scripting", "btree"});

/// Bit i stands for kCategoryNames[i].
using CategoryMask = std::uint32_t;

/// `name` is in lower case. Returns 0 if no category has that name.
constexpr CategoryMask find_category(std::string_view name) {
  for (std::size_t i = 0; i < kCategoryNames.size(); ++i) {
    if (kCategoryNames[i] == name) return CategoryMask{1} << i;
  }
  return 0;
}

/// The results of scripts depend on this, so it may change only with a feature level.
CategoryMask categories_of(const CommandInfo& command);

}  // namespace annulus::statemachine::kv::redis::acl
