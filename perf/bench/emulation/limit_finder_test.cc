#include "perf/bench/emulation/limit_finder.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

class LimitFinderTest : public testing::Test {
 protected:
  /// Adds slices in each of which the resources are given so many percent of its length as work.
  void add_slices(int count, Nanos first_core, Nanos second_core, Nanos disk) {
    for (int i = 0; i < count; ++i) {
      resources_[0].busy += first_core;
      resources_[1].busy += second_core;
      resources_[2].busy += disk;
      finder_.add_slice(100, resources_);
    }
  }

  std::vector<Resource> resources_{{Resource::Kind::kCore, "one core", 5'000},
                                   {Resource::Kind::kCore, "another core"},
                                   {Resource::Kind::kDisk, "the disk"}};
  LimitFinder finder_{resources_};
};

TEST_F(LimitFinderTest, NamesTheCoreThatIsFull) {
  add_slices(10, 60, 95, 70);
  EXPECT_EQ(finder_.limit(), "another core");
  EXPECT_DOUBLE_EQ(finder_.busiest_share(Resource::Kind::kCore), 0.95);
  EXPECT_DOUBLE_EQ(finder_.busiest_share(Resource::Kind::kDisk), 0.7);
}

TEST_F(LimitFinderTest, NamesNothingWhileEverythingHasTimeLeft) {
  add_slices(10, 85, 85, 85);
  EXPECT_EQ(finder_.limit(), "");
}

TEST_F(LimitFinderTest, NamesNothingIfAFullCoreAlsoWaits) {
  add_slices(8, 100, 0, 0);
  add_slices(2, 10, 10, 10);
  EXPECT_EQ(finder_.limit(), "");
}

TEST_F(LimitFinderTest, NamesLimitsThatTakeTurns) {
  add_slices(7, 99, 20, 50);
  add_slices(1, 40, 20, 300);
  add_slices(2, 40, 20, 0);
  EXPECT_EQ(finder_.limit(), "one core, and at times the disk");
  EXPECT_LT(finder_.busiest_share(Resource::Kind::kCore), 0.9);
}

}  // namespace
}  // namespace annulus::bench
