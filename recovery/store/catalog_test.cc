// What a root records of the summary of a key class.
#include "recovery/store/catalog.h"

#include <gtest/gtest.h>

#include "statemachine/batch/index_weight.h"

namespace annulus::recovery {
namespace {

TEST(StoredUnit, KeepsTheWeightOfTheIndexBesideThatOfTheEntries) {
  StoredUnit unit;
  unit.set_summary({{.weight = 400, .hash = {}, .is_plain = true, .index_weight = 96}});
  EXPECT_TRUE(unit.summary()->is_plain);
  EXPECT_EQ(counted_weight(*unit.summary(), {7}), 400U);
  EXPECT_EQ(counted_weight(*unit.summary(), {8}), 496U);
}

TEST(StoredUnit, AnIndexThatIsNotRecordedCountsAsMuchAsItCanWeigh) {
  StoredUnit unit;
  unit.record.has_summary = UnitRecord::kSummarized;  // as release 0.8 writes it
  unit.record.weight = 400U;
  EXPECT_EQ(counted_weight(*unit.summary(), {7}), 400U);
  EXPECT_EQ(counted_weight(*unit.summary(), {8}), 800U);

  constexpr std::uint64_t kHugeBytes = std::uint64_t{1} << 36U;
  unit.set_summary({{.weight = kHugeBytes, .hash = {}, .index_weight = kHugeBytes / 2}});
  EXPECT_EQ(counted_weight(*unit.summary(), {8}), 2 * kHugeBytes);
}

}  // namespace
}  // namespace annulus::recovery
