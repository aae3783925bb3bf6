#include "services/kv/table/kv_index.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <span>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {
namespace {

// Hashed keys fill the first segments of all classes at nearly the same time.
TEST(KvIndex, SplitsOfSegmentsWithManyEntriesKeepTheirDistance) {
  KvTable table(1, std::uint64_t{1} << 28U);
  KvTable::Owner owner;
  std::uint64_t last_split_at = 0;
  std::uint64_t distance_min = UINT64_MAX;
  for (std::uint64_t number = 0; owner.changes.split < kKeyClasses; ++number) {
    const Bytes key = std::as_bytes(std::span{&number, 1});
    const auto splits = owner.changes.split;
    ASSERT_TRUE(table.store(owner, table.locate(table.place_hash(key)), key, key));
    if (owner.changes.split == splits) continue;
    distance_min = std::min(distance_min, number - last_split_at);
    last_split_at = number;
  }
  EXPECT_GE(distance_min, 512U);  // A turn of a worker executes fewer commands.
}

}  // namespace
}  // namespace annulus::statemachine::kv
