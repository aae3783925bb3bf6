#include "consensus/coordinator/roll_call.h"

#include <gtest/gtest.h>

#include <initializer_list>

#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

/// Acceptor 0 of five coordinates.
class RollCallTest : public testing::Test {
 protected:
  RollCallTest() { rounds(1, {}); }

  void rounds(std::uint64_t count, std::initializer_list<std::uint32_t> answering) {
    for (; count > 0; --count) {
      effects_.clear();
      now_ += RollCall::kInterval;
      call_.tick(term_, 0, now_, effects_);
      for (const std::uint32_t index : answering) call_.on_answer(support::acceptor_id(index));
    }
  }

  Configuration configuration_ = support::configuration(5);
  RollCall call_{configuration_};
  RollCall::Term term_{support::ballot(1), true, kFirstInstance};
  Effects effects_;
  Nanos now_ = kSecond;
};

TEST_F(RollCallTest, AnIdleCoordinatorNeedsAnswersFromAMajority) {
  rounds(100, {1, 3});
  EXPECT_EQ(effects_.size(), 4U);
  EXPECT_EQ(call_.present(), just(0) | just(1) | just(3));
  rounds(RollCall::kMissedRoundsMax, {1, 1, 9});
  EXPECT_FALSE(call_.is_cut_off());
  rounds(1, {1});
  EXPECT_TRUE(call_.is_cut_off());
}

TEST_F(RollCallTest, DecisionsReplaceTheCalls) {
  for (int i = 0; i < 100; ++i) {
    ++term_.decided_below;
    rounds(1, {});
    ASSERT_EQ(effects_.size(), 0U);
    ASSERT_FALSE(call_.is_cut_off());
  }
  rounds(RollCall::kMissedRoundsMax, {});
  EXPECT_TRUE(call_.is_cut_off());
}

TEST_F(RollCallTest, APauseOfThisProcessIsNoSilence) {
  now_ += 60 * kSecond;
  rounds(1, {});
  EXPECT_FALSE(call_.is_cut_off());
}

TEST_F(RollCallTest, ACandidateWaitsForAcceptorsThatStartLate) {
  term_.is_active = false;
  rounds(100, {});
  EXPECT_FALSE(call_.has_majority());
  EXPECT_FALSE(call_.is_cut_off());
}

TEST_F(RollCallTest, NothingOutlivesATerm) {
  rounds(100, {1});
  term_ = {};
  rounds(1, {});
  EXPECT_FALSE(call_.is_cut_off());
  EXPECT_EQ(call_.present(), just(0));
  EXPECT_EQ(call_.deadline(), kNever);
}

}  // namespace
}  // namespace annulus::consensus
