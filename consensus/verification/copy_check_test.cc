// The rules by which an acceptor with a copied log comes to vote again (protocol.md T30).
#include "consensus/verification/copy_check.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>

#include "consensus/wire/index_report.h"
#include "consensus/wire/read_messages.h"
#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

/// Acceptor 1 has a copy that has promised ballot 3, and ends before instance 10.
class CopyCheckTest : public testing::Test {
 protected:
  using enum CopyCheck::Verdict;

  void start(std::uint32_t acceptors) {
    members_ = support::configuration(acceptors);
    check_.emplace(members_, true);
    pass(0);
  }
  CopyCheck::Verdict pass(Nanos time = CopyCheck::kAskEvery) {
    now_ += time;
    check_->tick(support::acceptor_id(1), {{Ballot{3}, Instance{10}}, {Instance{10}, Instance{10}}},
                 now_, effects_);
    for (Outgoing* const out : support::sent(effects_, MessageType::kIndexAsk)) {
      const auto to = std::ranges::find(members_.acceptors, out->to, &Member::endpoint);
      index_asks_.at(to - members_.acceptors.begin()) = support::message_of<IndexAsk>(*out);
    }
    for (Outgoing* const out : support::sent(effects_, MessageType::kHistoryAsk)) {
      const auto& ask = support::message_of<HistoryAsk>(*out);
      (is_copy_ask(ask) ? question_ : asked_below_) = ask.below;
    }
    effects_.clear();
    return check_->verdict();
  }
  template <typename Message>
  void answer(std::uint32_t acceptor, MessageType type, const Message& body) {
    check_->on_answer(frames_.frame(support::acceptor_id(acceptor), type, body), now_);
  }
  void has_copy(std::uint32_t acceptor, std::uint64_t below, std::uint64_t promised = 3) {
    answer(acceptor, MessageType::kHistoryAnswer,
           CopyAnswer{{question_, below, 0ULL, below, 0, 1}, promised, below, 1});
  }
  void has_original(std::uint32_t acceptor, std::uint64_t below, std::uint8_t complete = 1,
                    std::uint8_t starting = 0) {
    answer(acceptor, MessageType::kHistoryAnswer,
           CopyAnswer{{question_, below, 0ULL, below, complete, starting}, 1ULL, below, 0});
    answer(acceptor, MessageType::kHistoryAnswer,
           HistoryAnswer{asked_below_, below, 0ULL, below, complete, starting});
  }
  /// Release 0.8 answers so with a copy, and with an original that may lack accepts.
  void starts_with_old_release(std::uint32_t acceptor, std::uint64_t below) {
    answer(acceptor, MessageType::kHistoryAnswer,
           HistoryAnswer{question_, below, 0ULL, below, 0, 1});
  }
  void has_promised(std::uint32_t acceptor, std::uint64_t ballot, Instance index = kNoIndex) {
    Decided decided;
    if (index != kNoIndex)
      decided = {.ballot = Ballot{ballot}, .from = kFirstInstance, .below = index};
    const IndexAsk& ask = index_asks_.at(acceptor);
    answer(acceptor, MessageType::kIndexAnswer,
           IndexAnswer{ask.epoch, ask.question, 20ULL, ballot, raw(index), to_wire(decided)});
  }
  /// The copy asks again, and these acceptors name the ballot. Returns the verdict after that.
  CopyCheck::Verdict follow(std::initializer_list<std::uint32_t> acceptors, std::uint64_t ballot) {
    pass();
    for (const std::uint32_t acceptor : acceptors) has_promised(acceptor, ballot);
    return pass();
  }
  /// These members answer. Acceptor 0 coordinates at ballot 7, and has accepted everything before
  /// instance 20.
  void elect(std::initializer_list<std::uint32_t> members = {0, 2}) {
    for (const std::uint32_t member : members) has_original(member, 3);
    has_promised(0, 7, Instance{20});
    pass();
    has_original(0, 20);
    follow({0}, 7);
  }
  /// The acceptors 0, 2 and 3 of five store all that the coordinator has accepted.
  CopyCheck::Verdict form_majority() {
    elect({0, 2, 3});
    follow({2, 3}, 7);
    for (const std::uint32_t acceptor : {2U, 3U}) has_original(acceptor, 20);
    return follow({2, 3}, 7);
  }

  support::Frames frames_;
  Configuration members_;
  std::optional<CopyCheck> check_;
  Effects effects_;
  std::array<IndexAsk, kAcceptorsMax> index_asks_{};
  std::uint64_t question_ = 0;
  std::uint64_t asked_below_ = 0;
  Nanos now_ = 10 * kSecond;
};

TEST_F(CopyCheckTest, CopyCompletesNoMajorityWhileAMemberIsSilent) {
  start(3);
  for (int i = 0; i < 100; ++i) {
    has_original(2, 5);
    ASSERT_EQ(pass(CopyCheck::kForgetAfter / 2), kWaits);
  }
}

TEST_F(CopyCheckTest, CopyVotesOnceAMajorityHasStoredWhatItMayHaveForgotten) {
  start(3);
  elect();
  has_promised(2, 7);
  has_original(2, 19);
  EXPECT_EQ(follow({2}, 7), kWaits);
  has_original(2, 20, /*complete=*/0);
  EXPECT_EQ(follow({2}, 7), kWaits);
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 7), kPromises);
}

TEST_F(CopyCheckTest, ValuesCountOnlyIfTheyWereStoredUnderTheTargetsPromise) {
  start(3);
  elect();
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 7), kWaits);
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 7), kPromises);
}

TEST_F(CopyCheckTest, PromiseCountsOnlyIfItWasAskedForAfterTheValuesWereStored) {
  start(3);
  elect();
  has_promised(2, 7);
  has_original(2, 20);
  has_promised(2, 7);  // This answer to the earlier question has been delayed.
  EXPECT_EQ(pass(), kWaits);
  EXPECT_EQ(follow({2}, 7), kPromises);
}

TEST_F(CopyCheckTest, MemberThatHasBecomeACopyVoidsTheTarget) {
  start(3);
  elect();
  has_promised(2, 7);
  has_copy(2, 12);
  has_original(2, 20);  // It has resumed, and may have forgotten votes from instance 20 on.
  EXPECT_EQ(follow({0, 2}, 7), kWaits);
  elect();
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 7), kPromises);
}

TEST_F(CopyCheckTest, MemberThatWasSilentVoidsTheTarget) {
  start(3);
  elect();
  has_promised(2, 7);
  pass(CopyCheck::kForgetAfter);
  has_original(0, 20);
  has_original(2, 20);
  EXPECT_EQ(follow({0, 2}, 7), kWaits);
  elect();
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 7), kPromises);
}

TEST_F(CopyCheckTest, MajorityMustFollowOneCoordinator) {
  start(3);
  elect();
  has_promised(2, 6);
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 6), kWaits);
  has_promised(2, 7);
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 8), kWaits);
}

TEST_F(CopyCheckTest, MajorityMustStoreAgainWhatANewCoordinatorHasAccepted) {
  start(3);
  elect();
  has_promised(2, 7);
  has_original(2, 20);
  has_promised(2, 8, Instance{20});
  has_promised(0, 8);
  EXPECT_EQ(follow({0, 2}, 8), kWaits);
  has_original(0, 20);
  has_original(2, 20);
  EXPECT_EQ(follow({0, 2}, 8), kPromises);
}

TEST_F(CopyCheckTest, CopyWaitsWhileAMemberOutsideTheMajorityMayHaveAHigherBallot) {
  start(5);
  has_original(4, 20);
  EXPECT_EQ(form_majority(), kWaits);
  has_promised(4, 8);
  EXPECT_EQ(pass(), kWaits);
  has_copy(4, 5);
  EXPECT_EQ(form_majority(), kPromises);
}

TEST_F(CopyCheckTest, OnlyTheNewestCopiesCompleteAMajority) {
  start(3);
  has_copy(0, 12);
  has_copy(2, 11);
  EXPECT_EQ(pass(), kWaits);
  has_copy(0, 10);  // The first of equal copies is preferred.
  EXPECT_EQ(pass(), kWaits);
  has_original(0, 3);
  EXPECT_EQ(pass(), kWaits);
  has_copy(2, 10);
  EXPECT_EQ(pass(), kPromises);
}

TEST_F(CopyCheckTest, CopyVotesOnlyOnceItHasStoredTheTargetsBallot) {
  start(3);
  elect();
  has_promised(2, 7);
  has_original(2, 20);
  EXPECT_EQ(follow({2}, 7), kPromises);
  EXPECT_EQ(check_->highest_promise(), Ballot{7});
  EXPECT_EQ(pass(2 * CopyCheck::kForgetAfter), kPromises);
  EXPECT_TRUE(check_->waits());
  check_->on_promise_durable();
  EXPECT_EQ(check_->verdict(), kVotes);
}

TEST_F(CopyCheckTest, CopyAlsoPromisesTheBallotOfAMemberThatIsStarting) {
  start(5);
  starts_with_old_release(4, 5);
  EXPECT_EQ(form_majority(), kWaits);
  has_copy(4, 5, /*promised=*/9);
  EXPECT_EQ(form_majority(), kPromises);
  EXPECT_EQ(check_->highest_promise(), Ballot{9});
}

TEST_F(CopyCheckTest, MajorityMustStoreWhatTheCoordinatorHasOnlyRecovered) {
  start(3);
  for (const std::uint32_t acceptor : {0U, 2U}) has_original(acceptor, 3);
  has_promised(0, 7, Instance{25});
  has_promised(2, 7);
  pass();
  for (const std::uint64_t below : {20, 25}) {
    has_original(0, below);
    has_original(2, below);
    EXPECT_EQ(follow({0, 2}, 7), below == 25 ? kPromises : kWaits);
  }
}

TEST_F(CopyCheckTest, CopyWithALaterBallotOutranksALongerOne) {
  start(3);
  has_original(0, 3);
  has_copy(2, 8, /*promised=*/4);
  EXPECT_EQ(pass(), kWaits);
  has_copy(2, 500, /*promised=*/2);
  EXPECT_EQ(pass(), kPromises);
}

TEST_F(CopyCheckTest, StartingOriginalThatMayLackAcceptsIsNoCopy) {
  start(3);
  for (int i = 0; i < 100; ++i) {
    has_original(0, 3);
    has_original(2, 3, /*complete=*/0, /*starting=*/1);
    ASSERT_EQ(pass(CopyCheck::kForgetAfter / 2), kWaits);
  }
}

TEST_F(CopyCheckTest, AnswerToAnEarlierStartDoesNotCount) {
  start(3);
  has_original(0, 3);
  question_ -= 2;
  has_copy(2, 5);
  EXPECT_EQ(pass(), kWaits);
}

TEST_F(CopyCheckTest, BesideACopyOfTheOldReleaseAllAreRankedByLength) {
  start(3);
  for (const Nanos end = now_ + CopyCheck::kTakenForCopyAfter; now_ < end; pass()) {
    ASSERT_EQ(check_->verdict(), kWaits);
    has_copy(0, 8, /*promised=*/4);
    starts_with_old_release(2, 12);
  }
  EXPECT_EQ(check_->verdict(), kPromises);
}

TEST_F(CopyCheckTest, OnlyAcceptorWaitsForNobody) {
  members_ = support::configuration(1);
  CopyCheck check(members_, true);
  check.tick(support::acceptor_id(0), {}, now_, effects_);
  EXPECT_EQ(check.verdict(), kPromises);
}

TEST_F(CopyCheckTest, CopyJoinsAMajorityThatWorksBesideASilentMember) {
  start(5);
  form_majority();
  for (const Nanos end = now_ + CopyCheck::kJoinAfter; now_ < end; pass()) {
    ASSERT_EQ(check_->verdict(), kWaits);
    for (const std::uint32_t acceptor : {0U, 2U, 3U}) {
      has_promised(acceptor, 7);
      has_original(acceptor, 20);
    }
  }
  EXPECT_EQ(check_->verdict(), kJoin);
}

}  // namespace
}  // namespace annulus::consensus
