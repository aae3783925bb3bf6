#include "consensus/coordinator/member_changes.h"

#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

class MemberChangesTest : public testing::Test {
 protected:
  ChangeVerdict remove_replica(std::uint32_t learner, Nanos now) {
    const Change change{learner + 1, ChangeVerb::kRemove, JoinKind::kReplica,
                        support::learner_id(learner)};
    return changes_.request(change, {kFirstInstance, kFirstInstance}, now);
  }

  Configuration members_ = support::configuration(3);
  dataplane::BufferPool pool_{1, support::kValueBytesMax};
  Acceptor acceptor_{members_, 0, {}, pool_};
  dataplane::Counter events_;
  Credit credit_{members_, acceptor_, 1'024, {events_, events_, events_, events_, events_}};
  MemberChanges changes_{members_, acceptor_, credit_, {.founding_random = 77}};
};

TEST_F(MemberChangesTest, TheLastHolderOfAStateLeavesOnlyAfterALongSilence) {
  EXPECT_EQ(remove_replica(0, kSecond), ChangeVerdict::kLastState);
  EXPECT_FALSE(changes_.is_waiting());
  EXPECT_EQ(remove_replica(0, 2 * kSecond), ChangeVerdict::kAllowed);
  EXPECT_EQ(changes_.leaving(), support::learner_id(0));
}

TEST_F(MemberChangesTest, OneChangeWaitsAtATime) {
  ASSERT_EQ(remove_replica(0, 2 * kSecond), ChangeVerdict::kAllowed);
  EXPECT_EQ(remove_replica(1, 2 * kSecond), ChangeVerdict::kBusy);
  EXPECT_EQ(remove_replica(0, 2 * kSecond), ChangeVerdict::kAllowed);
  changes_.clear();
  EXPECT_EQ(remove_replica(1, 2 * kSecond), ChangeVerdict::kAllowed);
}

TEST_F(MemberChangesTest, ARequestWaitsOnlyWhileItIsRepeated) {
  for (Nanos now = 2 * kSecond; now < 3 * kSecond; now += 100 * kMillisecond) {
    ASSERT_EQ(remove_replica(0, now), ChangeVerdict::kAllowed);
    changes_.drop_abandoned(now + 100 * kMillisecond);
    EXPECT_TRUE(changes_.is_waiting());
  }
  changes_.drop_abandoned(4 * kSecond);
  EXPECT_FALSE(changes_.is_waiting());
}

TEST_F(MemberChangesTest, AMissingIdentityWaitsUntilAllEarlierInstancesAreDecided) {
  members_.versions.of[0] = first_level_with(&Rules::has_founding_id);
  const Instance next{5};
  changes_.add_founding_values(support::ballot(1), next);
  EXPECT_FALSE(changes_.encode_next({next, next - 1}, pool_));
  EXPECT_TRUE(is_named(founding_in(changes_.encode_next({next, next}, pool_).bytes())));
}

}  // namespace
}  // namespace annulus::consensus
