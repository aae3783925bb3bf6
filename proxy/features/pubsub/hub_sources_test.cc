#include "proxy/features/pubsub/hub_sources.h"

#include <gtest/gtest.h>

namespace annulus::proxy {
namespace {

TEST(HubSources, AHubThatWasNeverReadMayHaveMessagesOfAllLaterClasses) {
  const HubSources upper(128);
  EXPECT_TRUE(upper.overlaps(0, 256));
  EXPECT_TRUE(upper.overlaps(255, 1));
  EXPECT_FALSE(upper.overlaps(0, 128));
  EXPECT_FALSE(upper.overlaps(192, 0));
}

TEST(HubSources, AfterASplitTheOldHubIsReadOnlyAsFarAsItsLogWentThen) {
  HubSources lower(0);
  lower.on_delivered(256, 5, 5);
  lower.on_delivered(128, 10, 30);
  lower.on_delivered(128, 29, 70);
  EXPECT_TRUE(lower.overlaps(128, 128));
  lower.on_delivered(128, 30, 90);
  EXPECT_FALSE(lower.overlaps(128, 128));
}

TEST(HubSources, AfterAMergeTheEmptiedHubIsReadToItsEnd) {
  HubSources upper(128);
  upper.on_delivered(0, 0, 0);
  EXPECT_FALSE(upper.overlaps(0, 256));
  upper.on_delivered(128, 1, 4);
  upper.on_delivered(0, 6, 7);
  EXPECT_TRUE(upper.overlaps(0, 256));
  upper.on_delivered(0, 7, 7);
  EXPECT_FALSE(upper.overlaps(0, 256));
}

}  // namespace
}  // namespace annulus::proxy
