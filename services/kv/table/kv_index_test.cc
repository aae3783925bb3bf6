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

TEST(KvIndex, SegmentsStayEquallyFullWhileTheStateDoubles) {
  KvTable table(1, std::uint64_t{1} << 29U);
  KvTable::Owner owner;
  const std::vector<std::byte> value(1'000);
  for (std::uint64_t number = 1; number <= 180'000; ++number) {
    const Bytes key = std::as_bytes(std::span{&number, 1});
    ASSERT_TRUE(table.store(owner, table.locate(table.place_hash(key)), key, value));
    if (number < 90'000 || number % 5'000 != 0) continue;
    const std::uint64_t segments = kKeyClasses + owner.changes.split;
    EXPECT_LT(segments * kSegmentBytes * 100 / static_cast<std::uint64_t>(owner.weight), 160U)
        << number;
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv
