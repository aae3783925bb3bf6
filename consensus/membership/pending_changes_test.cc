#include "consensus/membership/pending_changes.h"

#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

class PendingChangesTest : public testing::Test {
 protected:
  /// Returns the operation that is sent at that time, or 0.
  std::uint64_t sent_at(Nanos now) {
    return pending_.poll(members_, now).value_or(Change{}).operation;
  }

  const Change addition_{1, ChangeVerb::kAdd, JoinKind::kReplica};
  const Change removal_{2, ChangeVerb::kRemove, JoinKind::kReplica, support::learner_id(0)};
  Configuration members_ = support::configuration(3);
  PendingChanges pending_;
};

TEST_F(PendingChangesTest, ARemovalExpires) {
  ASSERT_TRUE(pending_.add(removal_));
  EXPECT_EQ(sent_at(0), 2U);
  EXPECT_EQ(sent_at(kRequestLifetime / 2), 2U);
  EXPECT_EQ(sent_at(kRequestLifetime), 0U);
  EXPECT_TRUE(pending_.empty());
}

TEST_F(PendingChangesTest, ARequestAlsoExpiresWhileItWaitsBehindAnother) {
  ASSERT_TRUE(pending_.add(addition_) && pending_.add(removal_));
  EXPECT_EQ(sent_at(0), 1U);
  EXPECT_EQ(pending_.list().size(), 2U);
  EXPECT_EQ(sent_at(kRequestLifetime), 1U);
  EXPECT_EQ(pending_.list().size(), 1U);
}

TEST_F(PendingChangesTest, ARepeatedAdditionWaitsUntilItIsCancelled) {
  ASSERT_TRUE(pending_.add(addition_) && pending_.add(addition_));
  EXPECT_FALSE(pending_.add(removal_));
  EXPECT_EQ(sent_at(0), 1U);
  pending_.cancel(2);
  EXPECT_EQ(sent_at(1'000 * kSecond), 1U);
  EXPECT_EQ(pending_.list().size(), 1U);
  pending_.cancel(1);
  EXPECT_TRUE(pending_.list().empty());
  EXPECT_EQ(sent_at(1'001 * kSecond), 0U);
  EXPECT_TRUE(pending_.empty());
  EXPECT_EQ(pending_.deadline(), kNever);
}

TEST_F(PendingChangesTest, AnUpgradeGivesWayBeforeTheRemovalBehindItExpires) {
  Change upgrade{3, ChangeVerb::kUpgrade, JoinKind::kAcceptor};
  upgrade.versions.of[0] = kNewestLevel;
  ASSERT_TRUE(pending_.add(upgrade) && pending_.add(removal_));
  EXPECT_EQ(sent_at(0), 3U);
  EXPECT_EQ(sent_at(kRequestLifetime / 2), 0U);
  EXPECT_EQ(sent_at(kRequestLifetime / 2), 2U);
}

}  // namespace
}  // namespace annulus::consensus
