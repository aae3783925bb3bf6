#include "consensus/membership/founding_check.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

class FoundingCheckTest : public testing::Test {
 protected:
  using Verdict = FoundingCheck::Verdict;

  static Verdict verdict_at(FoundingCheck& check, Nanos now) {
    check.tick(now);
    return check.verdict();
  }

  const HistoryAnswer empty_{.below = 1, .accepted_below = 1, .complete = 1};
  const Configuration members_{.acceptors = {{NodeId{1}, {}}, {NodeId{2}, {}}, {NodeId{3}, {}}}};
  FoundingCheck check_{{.acceptors_listed = 3}, members_, 0};
};

TEST_F(FoundingCheckTest, EmptyMajorityWaitsASecondForTheRest) {
  EXPECT_EQ(verdict_at(check_, kSecond), Verdict::kNoQuorum);
  check_.on_answer(NodeId{2}, 1, empty_);
  EXPECT_EQ(verdict_at(check_, 2 * kSecond), Verdict::kPending);
  EXPECT_EQ(verdict_at(check_, 3 * kSecond), Verdict::kFound);
}

TEST_F(FoundingCheckTest, AnyAcceptedValueMakesItJoin) {
  check_.on_answer(NodeId{2}, 1, empty_);
  check_.on_answer(NodeId{3}, 1, {.below = 1, .accepted_below = 2});
  EXPECT_EQ(verdict_at(check_, 1), Verdict::kJoin);
}

TEST_F(FoundingCheckTest, AnIncompleteAnswerDoesNotShowAnEmptyLog) {
  check_.on_answer(NodeId{2}, 1, {.below = 1, .accepted_below = 1});
  EXPECT_EQ(verdict_at(check_, kSecond), Verdict::kNoQuorum);
}

TEST_F(FoundingCheckTest, DataOfAReplicaRequiresAllAcceptors) {
  check_.on_data();
  check_.on_answer(NodeId{2}, 1, empty_);
  EXPECT_EQ(verdict_at(check_, 9 * kSecond), Verdict::kNoQuorum);
  check_.on_answer(NodeId{3}, 1, empty_);
  EXPECT_EQ(verdict_at(check_, 9 * kSecond), Verdict::kFound);
}

TEST_F(FoundingCheckTest, WithoutALogItJoinsIfItIsRemembered) {
  FoundingCheck check({.has_log = false}, members_, 0);
  check.on_greetings({.is_remembered = true, .acceptors = 2, .members = 2});
  EXPECT_EQ(verdict_at(check, 1), Verdict::kJoin);
}

}  // namespace
}  // namespace annulus::consensus
