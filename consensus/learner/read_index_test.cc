// Reads without a place in the order: what their index must cover, and what it costs.
#include "consensus/learner/read_index.h"

#include <gtest/gtest.h>

#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

using namespace support;

class ReadIndexTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kEpoch = 9;
  static constexpr std::uint64_t kAccepted = 50;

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
    reads_.tick(view_, now_, effects_);
    std::vector<NodeId> whom;
    for (Outgoing* out : sent(effects_, MessageType::kIndexAsk)) {
      question_ = message_of<IndexAsk>(*out).question;
      EXPECT_EQ(message_of<IndexAsk>(*out).epoch, kEpoch);
      EXPECT_TRUE(out->is_datagram);
      whom.push_back(NodeId{out->to.address - 0x0a000000});
    }
    effects_.clear();
    return whom;
  }
  void answer(std::uint32_t acceptor, std::uint64_t accepted_below, std::uint64_t question) {
    reads_.on_answer(frames_.frame(acceptor_id(acceptor), MessageType::kIndexAnswer,
                                   IndexAnswer{kEpoch, question, accepted_below, raw(kNoBallot),
                                               raw(kNoIndex), to_wire(Decided{})}));
  }
  void answer(std::uint32_t acceptor, std::uint64_t accepted_below) {
    answer(acceptor, accepted_below, question_);
  }
  /// Answers as an acceptor that has accepted up to kAccepted.
  void report(std::uint32_t acceptor, Ballot promised, Instance index = kNoIndex) {
    const Decided decided{index == kNoIndex ? kNoBallot : promised};
    const IndexAnswer m{kEpoch, question_, kAccepted, raw(promised), raw(index), to_wire(decided)};
    reads_.on_answer(frames_.frame(acceptor_id(acceptor), MessageType::kIndexAnswer, m));
  }
  void set_local(std::uint32_t acceptor, Ballot promised, Instance index = kNoIndex) {
    board_.publish({acceptor_id(acceptor), 1, at(kAccepted), promised, index});
    view_.local = &board_;
  }
  /// Serves a first read, for which the acceptors answer in this order. Acceptor 0 coordinates.
  void meet(std::initializer_list<std::uint32_t> acceptors) {
    read(100);
    asked();
    for (const std::uint32_t i : acceptors) report(i, ballot(1), i == 0 ? at(5) : kNoIndex);
    ASSERT_EQ(released(kAccepted).size(), 1u);
  }
  static std::vector<NodeId> ids(std::initializer_list<std::uint32_t> acceptors) {
    std::vector<NodeId> all;
    for (const std::uint32_t i : acceptors) all.push_back(acceptor_id(i));
    return all;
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
  IndexBoard board_;
  ReadIndex::View view_{ballot(1), kFirstInstance};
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
  const std::uint64_t first = question_;
  answer(0, 5);
  answer(1, 5);
  EXPECT_EQ(released(5).size(), 20u);
  EXPECT_EQ(asked(), ids({0, 1}));
  answer(0, 5, first);
  answer(1, 5, first);
  EXPECT_EQ(released(5), Sequences{}) << "what was said before the read came";
  answer(0, 6);
  answer(1, 5);
  EXPECT_EQ(released(6), Sequences{21});
  EXPECT_EQ(count(ReadIndexCounter::kQuestions), 2u);
}

TEST_F(ReadIndexTest, AnswersToAQuestionAndItsRepetitionAddUp) {
  read(1);
  asked();
  answer(1, 5);
  EXPECT_TRUE(asked().empty());
  now_ = reads_.deadline();
  EXPECT_EQ(asked(), ids({0, 1, 2}));
  answer(0, 4);
  EXPECT_EQ(released(5), Sequences{1});
  EXPECT_TRUE(asked().empty());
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

TEST_F(ReadIndexTest, AnswerToAQuestionThatWasNotAskedDoesNotCount) {
  read(1);
  asked();
  answer(0, 5);
  answer(1, 5, question_ + 1);
  reads_.on_answer(frames_.frame(
      acceptor_id(1), MessageType::kIndexAnswer,
      IndexAnswer{kEpoch + 1, question_, 5ULL, raw(kNoBallot), raw(kNoIndex), to_wire(Decided{})}));
  EXPECT_EQ(released(100), Sequences{});
}

TEST_F(ReadIndexTest, SeveralQuestionsAreOutAndAnAnswerServesTheEarlierOnes) {
  for (std::uint64_t i = 1; i <= ReadIndex::kQuestionsMax + 1; ++i) {
    read(i);
    EXPECT_EQ(asked().empty(), i > ReadIndex::kQuestionsMax);
  }
  answer(0, 5, 3);
  answer(1, 5, 2);
  EXPECT_EQ(released(100), (Sequences{1, 2}));
  EXPECT_FALSE(asked().empty());
}

// --- The coordinator's index

TEST_F(ReadIndexTest, CoordinatorsIndexCountsOnceAQuorumHasNoHigherBallot) {
  read(1);
  asked();
  report(0, ballot(2), at(5));
  EXPECT_EQ(released(100), Sequences{}) << "there is no quorum";
  report(1, ballot(3, 1));
  EXPECT_EQ(released(kAccepted - 1), Sequences{}) << "it may have been replaced";
  report(2, ballot(1));
  EXPECT_EQ(released(4), Sequences{});
  EXPECT_EQ(released(5), Sequences{1});
}

TEST_F(ReadIndexTest, ReadAsksAgainUntilItsIndexIsDecided) {
  read(1);
  asked();
  report(1, ballot(1));
  report(2, ballot(1));
  now_ = reads_.deadline();
  EXPECT_EQ(asked(), ids({0, 1, 2}));
  report(1, ballot(2, 1), at(7));
  view_.decided_below = at(7);
  now_ += kSecond;
  EXPECT_TRUE(asked().empty());
  EXPECT_EQ(released(7), Sequences{1});
}

TEST_F(ReadIndexTest, LaterAnswersDoNotRaiseAnIndex) {
  for (std::uint64_t i = 1; i <= 2; ++i) {
    read(i);
    asked();
    report(0, ballot(1), at(5 * i));
    report(1, ballot(1));
  }
  EXPECT_EQ(released(5), Sequences{1});
  EXPECT_EQ(released(10), Sequences{2});
}

// --- Who is asked

TEST_F(ReadIndexTest, WithALocalAcceptorOnlyTheCoordinatorIsAsked) {
  set_local(1, ballot(1));
  meet({2, 0});
  read(1);
  EXPECT_EQ(asked(), ids({0}));
  report(0, ballot(1), at(6));
  EXPECT_EQ(released(6), Sequences{1});
}

TEST_F(ReadIndexTest, OnTheCoordinatorsServerTheFastestPeerIsAskedUntilItIsLate) {
  set_local(0, ballot(1), at(5));
  meet({2, 1});
  read(1);
  EXPECT_EQ(asked(), ids({2}));
  EXPECT_EQ(released(100), Sequences{});
  now_ = reads_.deadline();
  EXPECT_EQ(asked(), ids({1, 2}));
  report(1, ballot(1));
  report(2, ballot(1));
  EXPECT_EQ(released(5), Sequences{1});
  read(2);
  EXPECT_EQ(asked(), ids({1}));
}

TEST_F(ReadIndexTest, UsualRoundTripIsNotTakenForLate) {
  set_local(1, ballot(1));
  view_.decided_below = at(5);
  for (std::uint64_t i = 1; i <= 30; ++i) {
    read(i);
    const std::size_t first = asked().size();
    now_ += 3 * kMillisecond;
    const std::size_t frames = first + asked().size();
    EXPECT_TRUE(i < 20 || frames == 1) << i;
    report(0, ballot(1), at(5));
    asked();
    EXPECT_EQ(released(5), Sequences{i});
  }
  EXPECT_EQ(count(ReadIndexCounter::kSkippedAccepts), 30u);
}

TEST_F(ReadIndexTest, SilentCoordinatorIsAskedButNotCountedOn) {
  set_local(1, ballot(1));
  meet({2});
  read(1);
  EXPECT_EQ(asked(), ids({0, 2}));
}

TEST_F(ReadIndexTest, AnotherAcceptorStandsInForALocalOneThatCannotConfirm) {
  set_local(1, ballot(1));
  meet({0, 2});
  set_local(1, ballot(2, 1));
  read(1);
  EXPECT_EQ(asked(), ids({0, 2}));
}

TEST_F(ReadIndexTest, OnlyAcceptorAnswersWithoutAFrameUnlessItHasOtherMembers) {
  configuration_ = configuration(1);
  set_local(0, ballot(1), at(5));
  read(1);
  EXPECT_TRUE(asked().empty());
  EXPECT_EQ(released(5), Sequences{1});
  configuration_.epoch = 2;
  read(2);
  EXPECT_EQ(asked(), ids({0}));
  EXPECT_EQ(released(100), Sequences{});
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

TEST_F(ReadIndexTest, ALeasedIndexServesOnlyEarlierReadsAndCostsNoQuestion) {
  EXPECT_FALSE(reads_.lacks_index());
  read(1);
  reads_.on_leased_index(kNoIndex);
  EXPECT_TRUE(reads_.lacks_index());
  reads_.on_leased_index(at(7));
  EXPECT_FALSE(reads_.lacks_index());
  EXPECT_TRUE(asked().empty());
  EXPECT_TRUE(released(6).empty());
  read(2);
  EXPECT_FALSE(asked().empty());
  EXPECT_EQ(released(kAccepted), std::vector<std::uint64_t>{1});
}

TEST_F(ReadIndexTest, ALeasedIndexThatIsNotDecidedInTimeIsAskedForAfterAll) {
  read(1);
  reads_.on_leased_index(at(7));
  now_ += 10 * kMillisecond;
  EXPECT_FALSE(asked().empty());
}

}  // namespace
}  // namespace annulus::consensus
