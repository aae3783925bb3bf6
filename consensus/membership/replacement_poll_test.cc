#include "consensus/membership/replacement_poll.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

/// The acceptor with id 1 coordinates, and the one with id 2 has lost its disk.
class ReplacementPollTest : public testing::Test {
 protected:
  bool request(std::uint64_t incarnation = 7) {
    now_ += ReplacementPoll::kAskEvery;
    effects_.clear();
    const bool may_propose = poll_.on_request(1, incarnation, 0, now_, effects_);
    question_ = reinterpret_cast<const PreVote*>(effects_.frames()[0].message())->question;
    return may_propose;
  }

  Configuration members_{.acceptors = {{NodeId{1}, {}}, {NodeId{2}, {}}, {NodeId{3}, {}}}};
  ReplacementPoll poll_{members_};
  Effects effects_;
  Nanos now_ = kSecond;
  std::uint32_t question_ = 0;
};

TEST_F(ReplacementPollTest, TheReplacedMemberDoesNotCount) {
  EXPECT_FALSE(request());
  poll_.on_answer(NodeId{2}, question_, now_);
  EXPECT_FALSE(request());
  poll_.on_answer(NodeId{3}, question_, now_);
  EXPECT_TRUE(request());
}

TEST_F(ReplacementPollTest, AnswersToQuestionsFromBeforeTheRequestDoNotCount) {
  request(7);
  const std::uint32_t earlier = question_;
  request(8);
  poll_.on_answer(NodeId{3}, earlier, now_);
  EXPECT_FALSE(request(8));
}

TEST_F(ReplacementPollTest, AnswersExpire) {
  request();
  poll_.on_answer(NodeId{3}, question_, now_);
  now_ += ReplacementPoll::kAnswerCountsFor;
  EXPECT_FALSE(request());
}

TEST_F(ReplacementPollTest, ADuplicateDoesNotRenewAnAnswer) {
  request();
  poll_.on_answer(NodeId{3}, question_, now_);
  now_ += ReplacementPoll::kAnswerCountsFor;
  poll_.on_answer(NodeId{3}, question_, now_);
  EXPECT_FALSE(request());
}

TEST_F(ReplacementPollTest, AnAnswerDoesNotCountForTheSuccessorOfItsSender) {
  request();
  poll_.on_answer(NodeId{3}, question_, now_);
  members_.acceptors[2].id = NodeId{4};
  ++members_.epoch;
  EXPECT_FALSE(request());
  poll_.on_answer(NodeId{4}, question_, now_);
  EXPECT_TRUE(request());
}

}  // namespace
}  // namespace annulus::consensus
