#include "consensus/coordinator/leadership.h"

#include "consensus/wire/handover_messages.h"
#include "consensus/wire/lease_messages.h"
#include "tests/support/coordinator_fixture.h"
#include "tests/support/set_clock.h"

namespace annulus::consensus {
namespace {

class LeadershipTest : public support::CoordinatorTest {
 protected:
  LeadershipTest() {
    start(3);
    leadership_.emplace(configuration_, *acceptor_, *coordinator_, kNoBallot, clock_,
                        std::span<GroupFeed* const>());
    leadership_->on_configuration(0);
    leadership_->want_term();
  }
  bool has_term_after_turn() {
    leadership_->elect(now_, effects_);
    return !coordinator_->term().idle();
  }

  support::SetClock clock_;
  std::optional<Leadership> leadership_;
};

TEST_F(LeadershipTest, AGrantedLeaseDelaysItsOwnTermAndThatOfOthers) {
  const LeaseAsk ask{.ballot = raw(support::ballot(1, 1))};
  const Received in = frames_.frame(support::acceptor_id(1), MessageType::kLeaseAsk, ask);
  ASSERT_TRUE(leadership_->on_frame(in, now_, effects_));
  EXPECT_FALSE(has_term_after_turn());
  EXPECT_FALSE(leadership_->yield_to(support::ballot(2, 2), now_, effects_));
  clock_.now_us += kLeaseUs;
  EXPECT_TRUE(has_term_after_turn());
}

TEST_F(LeadershipTest, AFullLogEndsTheTerm) {
  ASSERT_TRUE(has_term_after_turn());
  leadership_->on_log({}, /*is_full=*/true, /*is_adopting=*/false, now_);
  EXPECT_FALSE(has_term_after_turn());
}

TEST_F(LeadershipTest, AHigherCandidateEndsTheTerm) {
  ASSERT_TRUE(has_term_after_turn());
  EXPECT_TRUE(leadership_->yield_to(support::ballot(2, 1), now_, effects_));
  EXPECT_FALSE(has_term_after_turn());
}

TEST_F(LeadershipTest, OnlyTheLatestCoordinatorCanHandOver) {
  ASSERT_TRUE(has_term_after_turn());
  ASSERT_TRUE(leadership_->yield_to(support::ballot(3, 1), now_, effects_));
  for (const std::uint64_t round : {2, 3}) {
    const SuccessorAsk ask{.ballot = raw(support::ballot(round, 1)), .takes_over = 1};
    const Received in = frames_.frame(support::acceptor_id(1), MessageType::kSuccessorAsk, ask);
    ASSERT_TRUE(leadership_->on_frame(in, now_, effects_));
    EXPECT_EQ(has_term_after_turn(), round == 3);
  }
}

}  // namespace
}  // namespace annulus::consensus
