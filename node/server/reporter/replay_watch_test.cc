#include "node/server/reporter/replay_watch.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

TEST(ReplayWatch, AReplicaNearTheEndIsNotDone) {
  ReplayWatch watch;
  for (int look = 0; look < 3; ++look) {
    watch.note({.decided = 1'422, .delivered = 1'421, .executed = 736});
    EXPECT_FALSE(watch.is_done());
  }
}

TEST(ReplayWatch, WhatIsDeliveredMustBeExecuted) {
  ReplayWatch watch;
  for (int look = 0; look < 3; ++look) {
    watch.note({.decided = 100, .delivered = 100, .executed = 50, .deliveries_waiting = 50});
    EXPECT_FALSE(watch.is_done());
  }
}

TEST(ReplayWatch, WhatIsDecidedLaterDoesNotDelayIt) {
  ReplayWatch watch;
  watch.note({.decided = 100});
  watch.note({.decided = 300, .delivered = 200, .executed = 100, .deliveries_waiting = 100});
  EXPECT_TRUE(watch.is_done());
}

TEST(ReplayWatch, AnOrderThatEndsWithoutCommandsTakesASecondLook) {
  ReplayWatch watch;
  watch.note({.decided = 100, .delivered = 100, .executed = 98});
  EXPECT_FALSE(watch.is_done());
  watch.note({.decided = 100, .delivered = 100, .executed = 98});
  EXPECT_TRUE(watch.is_done());
}

}  // namespace
}  // namespace annulus::tools
