#include "consensus/coordinator/handover.h"

#include <gtest/gtest.h>

#include <deque>

#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

using namespace support;

/// Acceptor 0 of three coordinates, and the others answer its polls.
class HandoverTest : public testing::Test {
 protected:
  struct Peer {
    explicit Peer(const Configuration& members) : handover(members) {}
    Handover handover;
    Handover::State state;
    bool is_able = true;
    bool is_reachable = true;
  };
  static constexpr Nanos kSteady = Handover::kSteadyRoundsMin * Handover::kRound;

  HandoverTest() {
    for (int i = 0; i < 3; ++i) peers_.emplace_back(configuration_);
    own().state.ballot = ballot(1);
    turn();
  }
  Peer& own() { return peers_[0]; }

  /// Returns the acceptor that is to run Phase 1, or 0.
  std::uint32_t turn() {
    failures_ += own().handover.tick(own().state, 0, now_, effects_) ? 1 : 0;
    std::uint32_t successor = 0;
    for (Outgoing* out : sent(effects_, MessageType::kSuccessorAsk)) {
      const std::uint32_t index = out->to == endpoint_of(acceptor_id(1)) ? 1 : 2;
      Peer& peer = peers_[index];
      if (!peer.is_reachable) continue;
      const Received ask = frames_.carry(acceptor_id(0), *out);
      if (peer.handover.on_ask(ask, peer.state, peer.is_able, answers_)) successor = index;
      for (Outgoing& answer : answers_.frames()) {
        own().handover.on_answer(frames_.carry(acceptor_id(index), answer));
      }
      answers_.clear();
    }
    effects_.clear();
    return successor;
  }
  /// Returns the first successor within `time`, or 0.
  std::uint32_t pass(Nanos time) {
    for (const Nanos end = now_ + time; now_ < end;) {
      if (const std::uint32_t successor = turn()) return successor;
      now_ = std::min(end, own().handover.deadline());
    }
    return 0;
  }

  Frames frames_;
  Configuration configuration_ = configuration(3);
  std::deque<Peer> peers_;
  Effects effects_;
  Effects answers_;
  Nanos now_ = kSecond;
  int failures_ = 0;
};

TEST_F(HandoverTest, TheMostPreferredAcceptorTakesOverOnceItHasBeenSteady) {
  EXPECT_EQ(pass(10 * kSteady), 0U);
  peers_[1].handover.set_preference(Preference::kMaster);
  peers_[2].handover.set_preference(Preference::kNamed);
  EXPECT_EQ(pass(kSteady), 0U);
  EXPECT_FALSE(own().handover.is_giving_up());
  EXPECT_EQ(pass(2 * Handover::kRound), 2U);
  EXPECT_TRUE(own().handover.is_giving_up());
}

TEST_F(HandoverTest, AnEqualPreferenceMovesNothing) {
  for (Peer& peer : peers_) peer.handover.set_preference(Preference::kMaster);
  EXPECT_EQ(pass(10 * kSteady), 0U);
}

TEST_F(HandoverTest, AnAcceptorThatIsBehindSlowUnableOrAbsentIsPassedOver) {
  Peer& master = peers_[1];
  master.handover.set_preference(Preference::kMaster);
  own().state.chosen_below = at(100);
  master.state.chosen_below = at(99);
  EXPECT_EQ(pass(3 * kSteady), 0U);
  master.state = {kNoBallot, at(100), 50 * kMillisecond};
  EXPECT_EQ(pass(3 * kSteady), 0U);
  own().state.flush_time = 20 * kMillisecond;
  master.is_able = false;
  EXPECT_EQ(pass(3 * kSteady), 0U);
  master.is_able = true;
  for (int i = 0; i < 10; ++i) {
    master.is_reachable = i % 2 == 0;
    EXPECT_EQ(pass(kSteady / 2), 0U);
  }
  master.is_reachable = true;
  EXPECT_EQ(pass(2 * kSteady), 1U);
}

TEST_F(HandoverTest, AHandoverThatDoesNotLastIsRepeatedLaterEachTime) {
  peers_[1].handover.set_preference(Preference::kMaster);
  for (std::uint64_t term = 2; term < 6; ++term) {
    EXPECT_EQ(pass(kSteady << (term - 2)), 0U);
    ASSERT_EQ(pass(3 * Handover::kRound), 1U);
    own().state.ballot = ballot(term);
  }
  peers_[1].handover.set_preference(Preference::kNone);
  pass(Handover::kLastsAfter);
  peers_[1].handover.set_preference(Preference::kMaster);
  EXPECT_EQ(pass(2 * kSteady), 1U);
}

TEST_F(HandoverTest, ARoleThatComesBackByPlanIsPassedOnAsSoonAsTheFirstTime) {
  peers_[1].handover.set_preference(Preference::kMaster);
  ASSERT_EQ(pass(2 * kSteady), 1U);
  const SuccessorAsk back{raw(ballot(2, 1)), 0ULL, 0U, 1, {}};
  ASSERT_TRUE(own().handover.on_ask(frames_.frame(acceptor_id(1), MessageType::kSuccessorAsk, back),
                                    {}, true, answers_));
  own().state.ballot = ballot(3);
  EXPECT_EQ(pass(kSteady + 3 * Handover::kRound), 1U);
}

TEST_F(HandoverTest, ASuccessorThatNeverStartsIsReportedOnce) {
  peers_[1].handover.set_preference(Preference::kMaster);
  ASSERT_EQ(pass(2 * kSteady), 1U);
  peers_[1].is_able = false;
  EXPECT_EQ(pass(kSecond), 0U);
  EXPECT_EQ(failures_, 1);
  EXPECT_FALSE(own().handover.is_giving_up());
}

TEST_F(HandoverTest, AStoppingCoordinatorIsNeededUntilItsSuccessorIsHeard) {
  pass(kSecond);
  own().handover.set_preference(Preference::kDeclines);
  peers_[1].handover.set_preference(Preference::kDeclines);
  ASSERT_EQ(pass(2 * Handover::kQuickRound), 2U);
  own().state.ballot = kNoBallot;
  own().handover.on_coordinator(ballot(1));
  turn();
  EXPECT_TRUE(own().handover.is_needed());
  own().handover.on_coordinator(ballot(2, 2));
  turn();
  EXPECT_FALSE(own().handover.is_needed());
  EXPECT_EQ(failures_, 0);
}

TEST_F(HandoverTest, AStoppingCoordinatorWithoutASuccessorGivesUpSoon) {
  pass(kSecond);
  for (Peer& peer : peers_) peer.handover.set_preference(Preference::kDeclines);
  turn();
  EXPECT_TRUE(own().handover.is_needed());
  EXPECT_TRUE(own().handover.is_giving_up());
  EXPECT_EQ(pass((Handover::kStoppingRoundsMax + 1) * Handover::kQuickRound), 0U);
  EXPECT_FALSE(own().handover.is_needed());
}

TEST_F(HandoverTest, AStoppingCoordinatorTriesOnlyOneSuccessor) {
  own().handover.set_preference(Preference::kDeclines);
  ASSERT_EQ(pass(2 * Handover::kQuickRound), 1U);
  peers_[1].is_reachable = false;
  EXPECT_EQ(pass(kSecond), 0U);
  EXPECT_FALSE(own().handover.is_needed());
}

TEST_F(HandoverTest, AnAnswerForAnotherBallotChoosesNobody) {
  peers_[1].is_reachable = false;
  const SuccessorAnswer late{raw(ballot(7)), static_cast<std::uint8_t>(Preference::kNamed), {}};
  for (std::uint32_t i = 0; i < 2 * Handover::kSteadyRoundsMin; ++i) {
    own().handover.on_answer(frames_.frame(acceptor_id(1), MessageType::kSuccessorAnswer, late));
    pass(Handover::kRound);
    ASSERT_FALSE(own().handover.is_giving_up());
  }
}

}  // namespace
}  // namespace annulus::consensus
