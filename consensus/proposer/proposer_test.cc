// The proposer's rules: sequence, credit, probes, gaps, redirects.
#include "consensus/proposer/proposer.h"

#include <gtest/gtest.h>

#include "tests/support/proposer_fixture.h"

namespace annulus::consensus {
namespace {

using support::kFirst;
using support::Probe;
using support::ProposerTest;
using support::Sent;

TEST_F(ProposerTest, ValuesGoOutInSequence) {
  start();
  propose(0);
  propose(0);
  EXPECT_EQ(sent(), (std::vector<Sent>{submit(0, 1, 1), submit(0, 2, 1)}));
}

TEST_F(ProposerTest, LongValueTravelsInFragmentsThatCoverIt) {
  start();
  propose(0, 3'000);
  const std::uint32_t each = fragment_bytes(options_.frame_bytes_max);
  ASSERT_EQ(effects_.size(), (3'000 + each - 1) / each);
  std::uint32_t bytes = 0;
  for (Outgoing& out : effects_.frames()) {
    const auto& m = *reinterpret_cast<const Submit*>(out.message());
    EXPECT_EQ(from_wire(m.fragment).offset(), bytes);
    bytes += out.payload.size();
  }
  EXPECT_EQ(bytes, 3'000u);
}

TEST_F(ProposerTest, CreditLimitsWhatIsOutstanding) {
  start();
  for (int i = 0; i < 4; ++i) propose(0);
  EXPECT_FALSE(proposer().can_propose());
  ack(0, 5, 6, 1);
  EXPECT_TRUE(proposer().can_propose());
  propose(1);
  EXPECT_FALSE(proposer().can_propose());
}

TEST_F(ProposerTest, WindowLimitsWhatIsOutstandingWhateverTheCredit) {
  start();
  propose(0);
  ack(0, 2, 1'000, 1);
  for (int i = 1; i < 8; ++i) propose(1);
  EXPECT_FALSE(proposer().can_propose());
  replied(1, 2);
  EXPECT_TRUE(proposer().can_propose());
}

TEST_F(ProposerTest, AFewValuesNeedNoCreditSoThatALostAckCannotStopIt) {
  start();
  for (int i = 0; i < 4; ++i) propose(0);
  for (std::uint64_t s = 1; s <= 4; ++s) replied(s, 1);
  EXPECT_TRUE(proposer().can_propose());
}

TEST_F(ProposerTest, FullLinkHoldsBackAllButTheOldestValue) {
  start();
  links_.states[acceptor(0)].room_bytes = 0;
  EXPECT_TRUE(proposer().link_has_room());
  propose(0);
  EXPECT_FALSE(proposer().link_has_room());
  links_.states.clear();
  EXPECT_TRUE(proposer().link_has_room());
}

TEST_F(ProposerTest, LateValueMakesItProbeEveryAcceptorAndIsNotSentAgain) {
  start();
  for (int i = 0; i < 4; ++i) propose(0, 30'000);
  sent();
  EXPECT_EQ(proposer().poll(kFirst - 1, effects_), kFirst);
  EXPECT_TRUE(poll(kFirst).empty());
  EXPECT_EQ(probes_,
            (std::vector<Probe>{{acceptor(0), 1, 5}, {acceptor(1), 1, 5}, {acceptor(2), 1, 5}}));
}

TEST_F(ProposerTest, WhatAProbeShowsToBeLostIsSentAgainOnce) {
  start();
  for (int i = 0; i < 3; ++i) propose(0, 2'000);
  poll(kFirst);
  answer_probe(2, 2, kFirst + 1);
  EXPECT_FALSE(proposer().can_propose()) << "the coordinator orders in sequence";
  std::vector<Sent> again = poll(kFirst + 1);
  std::erase_if(again, [](const Sent& each) { return each.fragment != 0; });
  EXPECT_EQ(again, (std::vector<Sent>{submit(0, 2, 1), submit(0, 3, 1)}));
  EXPECT_EQ(count(ProposerCounter::kGapResent), 2u);
  EXPECT_TRUE(proposer().repeated(2));
  EXPECT_FALSE(proposer().repeated(1));
  answer_probe(2, 2, kFirst + 2);
  EXPECT_TRUE(poll(kFirst + 2).empty()) << "a second copy of the answer says nothing new";
}

TEST_F(ProposerTest, WhatTheLinkIsStillDeliveringIsNotTakenForLost) {
  start();
  propose(0, 30'000);
  sent();
  links_.states[acceptor(0)].oldest_frame_at = 0;
  for (Nanos now = kFirst; now < kSecond; now += kFirst) {
    EXPECT_TRUE(poll(now).empty());
    answer_probe(1, 1, now);
  }
}

TEST_F(ProposerTest, LinkThatIsBusyWithLaterFramesHidesNoLoss) {
  start();
  propose(0);
  propose(10);
  sent();
  links_.states[acceptor(0)].oldest_frame_at = 10;
  poll(kFirst);
  answer_probe(1, 1, kFirst);
  EXPECT_EQ(poll(kFirst), std::vector{submit(0, 1, 1)});
}

TEST_F(ProposerTest, LossWhileAResendWaitsForCreditIsFound) {
  start();
  propose(0);
  ack(0, 2, 100, 0);
  for (int i = 1; i < 7; ++i) propose(0);
  sent();
  told(0, 2, 0, 1, 6, 1);
  ASSERT_EQ(poll(1).size(), 5u);
  poll(2 * kFirst);
  const SubmitAck lacks_first{
      99, 1, 6, raw(make_ballot(2, NodeId{10})), 1, probes_.back().delivered_below};
  proposer().on_submit_ack(NodeId{10}, lacks_first, 2 * kFirst);
  EXPECT_EQ(poll(2 * kFirst).at(0), submit(0, 1, 1));
}

TEST_F(ProposerTest, AckThatAnswersNoProbeMakesItSendNothingAgain) {
  start();
  for (int i = 0; i < 3; ++i) propose(0);
  sent();
  ack(0, 2, 20, kFirst - 1);
  EXPECT_TRUE(poll(kFirst - 1).empty());
}

TEST_F(ProposerTest, NewCoordinatorIsProbedAndThenSentWhatItLacks) {
  start();
  for (int i = 0; i < 4; ++i) propose(0);
  replied(1, 1);
  sent();
  told(0, 1, 2, 0, 0, 2);
  EXPECT_EQ(proposer().target(), NodeId{12});
  EXPECT_TRUE(poll(2).empty()) << "the one named may be dead";
  EXPECT_EQ(probes_.front(), (Probe{acceptor(2), 2, 2}));
  told(2, 1, 2, 3, 20, 3);
  EXPECT_EQ(poll(3), (std::vector<Sent>{submit(2, 3, 2), submit(2, 4, 2)}));
  EXPECT_EQ(count(ProposerCounter::kRetransmitted), 2u);
}

TEST_F(ProposerTest, ValuesForANewCoordinatorWaitForItsCredit) {
  start();
  propose(0);
  ack(0, 2, 100, 0);
  for (int i = 1; i < 7; ++i) propose(0);
  sent();
  told(2, 2, 2, 1, 6, 1);
  EXPECT_EQ(poll(1).size(), 5u);
  told(2, 2, 2, 6, 20, 2);
  EXPECT_EQ(poll(2), (std::vector<Sent>{submit(2, 6, 1), submit(2, 7, 1)}));
}

TEST_F(ProposerTest, AckFromAnotherEpochOrAcceptorIsIgnored) {
  start();
  for (int i = 0; i < 4; ++i) propose(0);
  ack(0, 1, 1, 1);
  told(0, 1, 0, 5, 50, 1, 98);
  told(1, 1, 0, 5, 50, 1);  // no news
  told(1, 0, 1, 5, 50, 1);  // of an earlier round
  EXPECT_FALSE(proposer().can_propose());
  EXPECT_EQ(proposer().target(), NodeId{10});
  EXPECT_EQ(count(ProposerCounter::kDropAckStale), 2u);
}

TEST_F(ProposerTest, BallotThatWhoeverToldOfItForgotIsForgotten) {
  start();
  for (int i = 0; i < 2; ++i) propose(0);
  told(1, 2, 1, 0, 50, 1);
  EXPECT_EQ(proposer().target(), NodeId{11});
  told(2, 1, 2, 0, 50, 2);  // may be late itself
  EXPECT_EQ(proposer().target(), NodeId{11});
  poll(2);
  told(1, 1, 2, 0, 0, 3);  // may be late as well
  EXPECT_EQ(proposer().target(), NodeId{11});
  const Nanos now = 2 * kFirst;
  poll(now);
  told(1, 1, 2, 0, 0, now);
  EXPECT_EQ(proposer().target(), NodeId{12});
  told(2, 1, 2, 1, 50, now);
  EXPECT_EQ(poll(now), (std::vector<Sent>{submit(2, 1, 1), submit(2, 2, 1)}));
  EXPECT_TRUE(proposer().can_propose());
}

TEST_F(ProposerTest, BallotOfWhoeverDiedBeforeOthersHeardOfItIsForgotten) {
  start();
  propose(0);
  told(1, 2, 1, 0, 50, 1);
  Nanos now = 1;
  for (int probes = 0; probes < 8 && proposer().target() != NodeId{12}; ++probes) {
    poll(now += kFirst);
    told(2, 1, 2, 1, 50, now);
  }
  EXPECT_EQ(proposer().target(), NodeId{12});
}

TEST_F(ProposerTest, SilentClusterIsOnlyProbedAndNeverMoreThanAQuarterSecondApart) {
  start();
  for (int i = 0; i < 4; ++i) propose(0);
  sent();
  poll_until(0, kSecond);
  probes_.clear();
  for (const Sent& each : poll_until(kSecond, 11 * kSecond)) {
    EXPECT_EQ(each.type, MessageType::kQuery);
    EXPECT_EQ(each.sequence, 1u);
  }
  EXPECT_GE(probes_.size(), 3 * 39u);
  EXPECT_LE(probes_.size(), 3 * 45u);
  EXPECT_EQ(count(ProposerCounter::kTargetSilent), 1u);
}

TEST_F(ProposerTest, ReplicaThatWasStartingIsAskedAgainSoon) {
  start();
  propose(0);
  sent();
  const std::vector<Sent> queries = poll_until(0, 200 * kMillisecond);
  ASSERT_FALSE(queries.empty());
  EXPECT_TRUE(poll_until(200 * kMillisecond, 300 * kMillisecond).empty());
  proposer().on_query_done(1, kNoNode, queries[0].to, 300 * kMillisecond);
  const std::vector<Sent> again = poll_until(300 * kMillisecond, 400 * kMillisecond);
  ASSERT_EQ(again.size(), 1U);
  EXPECT_EQ(again[0].to, queries[0].to);
}

TEST_F(ProposerTest, AcceptorsThatNameEachOtherDoNotMakeItProbeWithoutPause) {
  start();
  propose(0);
  told(1, 2, 1, 0, 0, 0);
  for (Nanos now = 0; now < kFirst / 2; now += 10 * kMicrosecond) {
    poll(now);
    const std::uint32_t asked = raw(proposer().target()) - 10;
    told(asked, asked == 1 ? 1 : 2, asked == 1 ? 2 : 1, 0, 0, now);
  }
  EXPECT_LE(count(ProposerCounter::kProbes), 9u);
}

TEST_F(ProposerTest, HearingFromTheCoordinatorAgainBringsTheTimeoutDown) {
  start();
  propose(0, 2'000);
  poll_until(0, 10 * kSecond);
  answer_probe(2, 1, 10 * kSecond);
  EXPECT_LE(proposer().poll(10 * kSecond, effects_), 10 * kSecond + kFirst);
}

TEST_F(ProposerTest, ACoordinatorThatIsElectedAnewHasLostWhatItReceived) {
  start();
  propose(0);
  propose(0);
  ack(0, 3, 20, 1);
  sent();
  told(0, 2, 0, 1, 20, 2);
  EXPECT_EQ(count(ProposerCounter::kRedirected), 1u);
  EXPECT_EQ(poll(3), (std::vector<Sent>{submit(0, 1, 1), submit(0, 2, 1)}));
}

TEST_F(ProposerTest, WhatACoordinatorLacksIsSentAgainThoughItWasAnsweredOrAbandoned) {
  start();
  for (int i = 0; i < 4; ++i) propose(0);
  replied(2, 1);
  proposer().abandon(3);
  sent();
  told(2, 2, 2, 1, 20, 2);
  EXPECT_EQ(poll(2), (std::vector<Sent>{submit(2, 1, 1), submit(2, 2, 1), submit(2, 3, 1),
                                        submit(2, 4, 1)}));
}

TEST_F(ProposerTest, AbandonedOldestValueIsNamedAsNeverSentAgain) {
  start();
  propose(0);
  propose(0);
  proposer().abandon(1);
  EXPECT_EQ(proposer().outstanding(), 1u);
  poll(kFirst);
  EXPECT_EQ(probes_.front().oldest, 2u);
}

TEST_F(ProposerTest, ClientServerModeTalksToTheFirstReplicaOnly) {
  options_.client_server = true;
  start();
  propose(0);
  EXPECT_EQ(sent()[0].to, learner(0));
  EXPECT_EQ(poll(kFirst + kMillisecond), std::vector{query(0, 1)});
  EXPECT_EQ(probes_, (std::vector<Probe>{{learner(0), 1, 2}}));
  EXPECT_EQ(proposer().next_replier(0), 0);
}

}  // namespace
}  // namespace annulus::consensus
