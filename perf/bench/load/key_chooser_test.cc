#include "perf/bench/load/key_chooser.h"

#include <gtest/gtest.h>

#include <map>
#include <vector>

#include "perf/bench/load/load.h"

namespace annulus::bench {
namespace {

constexpr std::uint64_t kRecords = 1'000;
constexpr int kDraws = 200'000;

std::map<std::uint64_t, int> histogram(KeyChooser& chooser) {
  std::map<std::uint64_t, int> counts;
  for (int i = 0; i < kDraws; ++i) ++counts[chooser.next()];
  return counts;
}

TEST(KeyChooser, UniformReachesEveryRecordAboutEquallyOften) {
  KeyChooser chooser(kRecords, 1, 1);
  const auto counts = histogram(chooser);
  ASSERT_EQ(counts.size(), kRecords);
  for (const auto& [record, count] : counts) {
    EXPECT_LT(record, kRecords);
    EXPECT_NEAR(count, kDraws / kRecords, 100) << record;
  }
}

TEST(Zipfian, TheFirstRankHasItsShare) {
  const Zipfian zipfian(kRecords);
  Random random(1);
  int firsts = 0;
  for (int i = 0; i < kDraws; ++i) firsts += zipfian.next(random) == 0 ? 1 : 0;
  // The sum of 1 / rank^0.99 over a thousand ranks is 7.73.
  EXPECT_NEAR(firsts / double{kDraws}, 1 / 7.73, 0.005);
}

TEST(KeyChooser, ARecordIsChosenOnlyOnceItAndAllBeforeAreAcknowledged) {
  KeyChooser chooser(kRecords, 1, 4);
  std::vector<std::uint64_t> inserted;
  while (chooser.can_insert()) inserted.push_back(chooser.insert());
  ASSERT_EQ(inserted, (std::vector<std::uint64_t>{1'000, 1'001, 1'002, 1'003}));
  chooser.acknowledge(1'002);
  chooser.acknowledge(1'001);
  EXPECT_EQ(chooser.records(), kRecords);
  EXPECT_FALSE(chooser.can_insert());
  chooser.acknowledge(1'000);
  EXPECT_EQ(chooser.records(), 1'003u);
  EXPECT_EQ(histogram(chooser).rbegin()->first, 1'002u);
  EXPECT_TRUE(chooser.can_insert());
}

TEST(Load, BtreeKeysAreDistinctAndTellTheirRecord) {
  for (std::uint64_t record = 0; record < 1'000'000; record += 37) {
    ASSERT_EQ(btree_record(btree_key(record)), record);
  }
  EXPECT_GT(btree_key(1), btree_key(2));  // not in the order of records
}

}  // namespace
}  // namespace annulus::bench
