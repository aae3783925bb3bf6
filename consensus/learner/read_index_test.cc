// Reads without a place in the order: what their index must cover, and what it costs.
#include "consensus/learner/read_index.h"

#include <gtest/gtest.h>

#include "tests/support/acceptor_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

class ReadIndexTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kEpoch = 9;

  void read(std::uint64_t sequence) {
    const Content content = frames_.content(sequence);
    reads_.add(content.value, content.bytes, now_);
  }
  void read_stale(std::uint64_t sequence, std::uint64_t from) {
    const Content content = frames_.content(sequence);
    reads_.add_stale(content.value, content.bytes, at(from), now_);
  }
  /// The acceptors that are asked now.
  std::vector<NodeId> asked() {
    reads_.tick(now_, effects_);
    std::vector<NodeId> whom;
    for (Outgoing* out : sent(effects_, MessageType::kIndexAsk)) {
      question_ = message_of<IndexAsk>(*out).question;
      EXPECT_EQ(message_of<IndexAsk>(*out).epoch, kEpoch);
      whom.push_back(NodeId{out->to.address - 0x0a000000});
    }
    effects_.clear();
    return whom;
  }
  void answer(std::uint32_t acceptor, std::uint64_t accepted_below, std::uint64_t question) {
    reads_.on_answer(frames_.frame(acceptor_id(acceptor), MessageType::kIndexAnswer,
                                   IndexAnswer{kEpoch, question, accepted_below}));
  }
  void answer(std::uint32_t acceptor, std::uint64_t accepted_below) {
    answer(acceptor, accepted_below, question_);
  }
  std::vector<std::uint64_t> released(std::uint64_t delivered_below) {
    std::vector<std::uint64_t> sequences;
    Delivery delivery;
    while (reads_.next(at(delivered_below), delivery)) {
      EXPECT_EQ(delivery.kind, DeliveryKind::kRead);
      sequences.push_back(delivery.value.id.sequence);
    }
    return sequences;
  }
  std::uint64_t count(ReadIndexCounter which) { return reads_.counters()[which].get(); }

  using Sequences = std::vector<std::uint64_t>;

  Frames frames_;
  Configuration configuration_ = configuration(3);
  ReadIndex reads_{configuration_, kEpoch};
  Effects effects_;
  Nanos now_ = kSecond;
  std::uint64_t question_ = 0;
};

TEST_F(ReadIndexTest, ReadWaitsForAllThatAnyOfAMajorityHasAccepted) {
  read(1);
  EXPECT_EQ(asked().size(), 3u);
  answer(0, 5);
  EXPECT_EQ(released(100), Sequences{}) << "one of three is none";
  answer(0, 5);
  EXPECT_EQ(released(100), Sequences{}) << "nor is the same one twice";
  answer(2, 8);
  EXPECT_EQ(released(7), Sequences{});
  EXPECT_EQ(released(8), Sequences{1});
}

TEST_F(ReadIndexTest, OneQuestionServesAllThatCameBeforeItAndNoneThatCameAfter) {
  for (std::uint64_t i = 1; i <= 20; ++i) read(i);
  EXPECT_EQ(asked().size(), 3u);
  read(21);
  EXPECT_TRUE(asked().empty()) << "one is out";
  const std::uint64_t first = question_;
  answer(0, 5);
  answer(1, 5);
  EXPECT_EQ(released(5).size(), 20u);
  EXPECT_EQ(asked().size(), 3u);
  answer(0, 5, first);
  answer(1, 5, first);
  EXPECT_EQ(released(5), Sequences{}) << "what was said before the read came";
  answer(0, 6);
  answer(1, 5);
  EXPECT_EQ(released(6), Sequences{21});
  EXPECT_EQ(count(ReadIndexCounter::kQuestions), 2u);
}

TEST_F(ReadIndexTest, LateAnswersAreAskedForAgainOfThoseThatGaveNone) {
  read(1);
  asked();
  answer(1, 5);
  EXPECT_TRUE(asked().empty());
  now_ = reads_.deadline();
  EXPECT_EQ(asked(), (std::vector<NodeId>{acceptor_id(0), acceptor_id(2)}));
  answer(0, 4);
  EXPECT_EQ(released(5), Sequences{1});
  EXPECT_EQ(reads_.deadline(), kNever);
}

TEST_F(ReadIndexTest, OtherMembersAreAskedAnew) {
  read(1);
  asked();
  const std::uint64_t first = question_;
  answer(0, 5);
  configuration_ = configuration(5);
  reads_.on_configuration();
  EXPECT_EQ(asked().size(), 5u);
  answer(1, 5, first);
  answer(0, 5);
  answer(3, 9);
  EXPECT_EQ(released(100), Sequences{}) << "two of five";
  answer(4, 7);
  EXPECT_EQ(released(8), Sequences{});
  EXPECT_EQ(released(9), Sequences{1});
}

TEST_F(ReadIndexTest, AnswerOfAnotherConfigurationOrOfNoMemberDoesNotCount) {
  read(1);
  asked();
  answer(0, 5);
  answer(7, 5);
  configuration_.epoch = 2;
  answer(1, 5);
  EXPECT_EQ(released(100), Sequences{});
  configuration_.epoch = 1;
  answer(1, 5);
  EXPECT_EQ(released(100), Sequences{1});
}

TEST_F(ReadIndexTest, MoreThanItHasRoomForAreLeftToOtherReplicas) {
  for (std::uint64_t i = 1; i <= ReadIndex::kBatchesMax + 1; ++i) read(i);
  asked();
  answer(0, 1);
  answer(1, 1);
  EXPECT_EQ(released(1).size(), ReadIndex::kBatchesMax);
  EXPECT_EQ(count(ReadIndexCounter::kDropFull), 1u);
}

// --- Reads that may be stale

TEST_F(ReadIndexTest, StaleReadWaitsForWhatItsClientHasSeenAndForNoAcceptor) {
  read_stale(1, 7);
  read_stale(2, 3);
  read_stale(3, 3);
  EXPECT_TRUE(asked().empty());
  EXPECT_EQ(released(3), Sequences{});
  EXPECT_EQ(released(4), (Sequences{2, 3})) << "past one that has to wait";
  EXPECT_EQ(released(8), Sequences{1});
  EXPECT_EQ(released(100), Sequences{});
}

TEST_F(ReadIndexTest, StaleReadsDoNotWaitForOthers) {
  read(1);
  asked();
  read_stale(2, 3);
  EXPECT_EQ(released(100), Sequences{2});
  answer(0, 5);
  answer(1, 5);
  EXPECT_EQ(released(100), Sequences{1});
}

/// Its client has asked another replica by then.
TEST_F(ReadIndexTest, WhereTooManyStaleReadsWaitTheOldestGoes) {
  for (std::uint64_t i = 1; i <= ReadIndex::kStaleMax + 1; ++i) read_stale(i, 50);
  const Sequences left = released(51);
  EXPECT_EQ(left.size(), ReadIndex::kStaleMax);
  EXPECT_EQ(left.front(), 2u);
  EXPECT_EQ(count(ReadIndexCounter::kDropFull), 1u);
}

// --- The acceptor's side

class AcceptorIndexTest : public AcceptorTest {
 protected:
  /// 0: no answer.
  std::uint64_t accepted_below() {
    effects_.clear();
    acceptor_->on_index_ask(
        frames_.frame(learner_id(0), MessageType::kIndexAsk, IndexAsk{3ull, 4ull}), effects_);
    const auto answers = sent(effects_, MessageType::kIndexAnswer);
    if (answers.empty()) return 0;
    const auto& m = message_of<IndexAnswer>(*answers[0]);
    EXPECT_EQ(answers[0]->to, endpoint_of(learner_id(0)));
    EXPECT_TRUE(m.epoch == 3 && m.question == 4);
    return m.accepted_below;
  }
};

TEST_F(AcceptorIndexTest, TellsWhatItHasAcceptedDecidedOrNot) {
  start(3, 1);
  EXPECT_EQ(accepted_below(), 1u);
  propose(at(1), frames_.content(1), ballot(1));
  propose(at(3), frames_.content(3), ballot(1));
  EXPECT_EQ(accepted_below(), 4u);
}

TEST_F(AcceptorIndexTest, IsSilentBeforeItKnowsWhatWasDecidedUnderEarlierMembers) {
  start(3, 1);
  configuration_.from = at(2);
  EXPECT_EQ(accepted_below(), 0u);
  EXPECT_EQ(count(AcceptorCounter::kIndexWithheld), 1u);
}

/// Others may have decided more since, without this one.
TEST_F(AcceptorIndexTest, IsSilentOnceItHasAcceptedAChangeOfMembers) {
  start(3, 1);
  propose(at(1), frames_.content(1), ballot(1));
  Content change = frames_.content(2);
  change.value.id = {kMembership, 0, 2};
  propose(at(2), change, ballot(1));
  EXPECT_EQ(accepted_below(), 0u);
  configuration_.epoch = 2;
  EXPECT_EQ(accepted_below(), 0u) << "asked by a replica of the members before";
}

}  // namespace
}  // namespace annulus::consensus
