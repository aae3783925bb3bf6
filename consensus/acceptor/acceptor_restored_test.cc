// An acceptor that started again, and of chosen values knows all but the bytes: these are in its
// log.
#include <gtest/gtest.h>

#include "tests/support/acceptor_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

class RestoredAcceptorTest : public AcceptorTest {
 protected:
  /// Acceptor 1 of three. Everything below 10 is chosen, and 8 and 9 are not in memory.
  void SetUp() override {
    configuration_ = configuration(3);
    acceptor_ = std::make_unique<Acceptor>(configuration_, 1,
                                           AcceptorOptions{.retain_bytes = retain_bytes_,
                                                           .undecided_bytes = retain_bytes_ / 2,
                                                           .fragment_bytes = Frames::kFragment,
                                                           .fingerprint = {5, 5},
                                                           .durable = true},
                                           pool_);
    RecoveredAcceptor recovered{.promised = ballot(5), .chosen_below = at(10), .accepted = {}};
    for (const std::uint64_t i : {8, 9}) {
      recovered.accepted.push_back({at(i), ballot(5), content_.value, {}});
    }
    acceptor_->restore(recovered);
    route_ = Route(configuration_, 0);
    written(0);
  }
  void written(std::uint64_t number) {
    acceptor_->on_durable({.durable = number, .space = 1ull << 40}, now_, effects_);
  }
  void pull(std::uint64_t instance) {
    acceptor_->on_pull(
        frames_.pull(learner_id(0), PullKind::kValue, kNoBallot, {{instance, ~0ull}}), effects_);
  }

  const Content content_ = frames_.content(1, 3'000);
};

TEST_F(RestoredAcceptorTest, ValueIsReadFromTheLogForWhoeverAsks) {
  pull(9);
  ASSERT_EQ(effects_.reads().size(), 1u);
  EXPECT_EQ(effects_.reads()[0].instance, at(9));
  EXPECT_TRUE(sent(effects_, MessageType::kValue).empty());
}

TEST_F(RestoredAcceptorTest, ProposedAgainItIsKeptWithTheBytesThatCameAndVotedFor) {
  for (std::uint32_t i = 0; i < Frames::fragments(content_); ++i) {
    EXPECT_LE(effects_.keeps().size(), 1u) << "the promise";
    fragment(at(9), content_, i, ballot(6));
  }
  ASSERT_EQ(effects_.keeps().size(), 2u);
  EXPECT_EQ(effects_.keeps()[1].instance, at(9));
  EXPECT_EQ(effects_.keeps()[1].bytes.size(), 3'000u);
  written(2);
  EXPECT_EQ(votes_sent(0).size(), 1u);
  pull(9);
  EXPECT_TRUE(effects_.reads().empty());
  EXPECT_EQ(sent(effects_, MessageType::kValue).size(), Frames::fragments(content_));
  fragment(at(8), frames_.content(2), 0, ballot(6));
  EXPECT_EQ(count(AcceptorCounter::kDropMismatch), 1u) << "another value than the chosen one";
}

TEST_F(RestoredAcceptorTest, ValueThatTheLogLostIsHadFromTheOthers) {
  acceptor_->repair().on_read({{at(9), 1, endpoint_of(learner_id(0))}, kNoBallot, {}, {}},
                              effects_);
  acceptor_->tick(now_, effects_);
  EXPECT_EQ(sent(effects_, MessageType::kPull).size(), 1u);
  for (std::uint32_t i = 0; i < Frames::fragments(content_); ++i) {
    EXPECT_TRUE(effects_.keeps().empty());
    acceptor_->on_value(frames_.value(acceptor_id(2), at(9), ballot(5), content_, true, {}, i),
                        now_, effects_);
  }
  ASSERT_EQ(effects_.keeps().size(), 1u);
  EXPECT_EQ(effects_.keeps()[0].instance, at(9));
  EXPECT_EQ(count(AcceptorCounter::kValuesMended), 1u);
}

/// A full log gets no further instance, and so the replicas never hold more.
TEST_F(RestoredAcceptorTest, WhatReplicasHeldBeforeItWasKnownChosenIsGivenUp) {
  const auto replicas_tell = [&] {
    for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
      acceptor_->storage().on_held(i, 1, at(11), now_);
    }
  };
  propose(at(10), content_, ballot(5));
  replicas_tell();
  EXPECT_EQ(acceptor_->window().trimmed_below(), at(10));
  acceptor_->on_decided({ballot(5), at(10), at(11)}, now_);
  ASSERT_EQ(acceptor_->window().chosen_below(), at(11));
  replicas_tell();
  EXPECT_EQ(acceptor_->window().trimmed_below(), at(11));
}

}  // namespace
}  // namespace annulus::consensus
