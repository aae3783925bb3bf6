#include "consensus/acceptor/write_tracker.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

TEST(WriteTracker, ReleasesAcceptsInOrderOnceTheyAreDurable) {
  WriteTracker writes(8);
  EXPECT_EQ(writes.add_promise(), 1u);
  EXPECT_EQ(writes.add_accept(Instance{7}, kNoopValue), 2u);
  EXPECT_EQ(writes.add_accept(Instance{5}, kNoopValue), 3u);
  EXPECT_FALSE(writes.promise_durable());
  writes.on_progress({.durable = 1});
  EXPECT_TRUE(writes.promise_durable());
  EXPECT_EQ(writes.durable_accept(), nullptr);

  writes.on_progress({.durable = 3});
  for (const Instance expected : {Instance{7}, Instance{5}}) {
    EXPECT_FALSE(writes.idle());
    ASSERT_NE(writes.durable_accept(), nullptr);
    EXPECT_EQ(writes.durable_accept()->instance, expected);
    writes.pop_accept();
  }
  EXPECT_TRUE(writes.idle());
}

TEST(WriteTracker, AnAcceptNeedsSpaceAndRoomForAPromise) {
  WriteTracker writes(4);
  writes.on_progress({.space = 3 * log_cost(0)});
  for (std::uint64_t i = 1; i <= 3; ++i) {
    EXPECT_TRUE(writes.has_space(kNoopValue));
    EXPECT_FALSE(writes.busy());
    writes.add_accept(Instance{i}, kNoopValue);
  }
  EXPECT_FALSE(writes.has_space(kNoopValue));
  EXPECT_TRUE(writes.busy());
}

}  // namespace
}  // namespace annulus::consensus
