// What the engine answers outside the order: queries of clients that ask again, and reads.
#include <gtest/gtest.h>

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class QueryTest : public EachSetupFixture {};
INSTANTIATE_FOR_EACH_SETUP(QueryTest);

TEST_P(QueryTest, LostAnswerOfAWriteIsSentAgainAsItWas) {
  const auto value = decide({increment(1, "n")});
  decide({increment(2, "n")});
  first_.answers.clear();
  deliver(first_, DeliveryKind::kQuery, {increment(1, "n")}, value);
  EXPECT_EQ(first_.answer(value).bytes, kv::integer(1)) << "not the later state";
  EXPECT_EQ(first_.count(WorkerCounter::kQueriesAnswered), 1u);
  EXPECT_EQ(value_of("n"), "2");
}

TEST_P(QueryTest, AnotherReplicaAnswersAQueryFromItsCachedAnswers) {
  const auto value = decide({increment(1, "n"), read("n")});
  deliver(second_, DeliveryKind::kQuery, {increment(1, "n"), read("n")}, value);
  EXPECT_EQ(second_.answer(value).bytes, first_.answer(value).bytes);
  EXPECT_EQ(second_.answer(value, 1).bytes, "1");
  expect_same_state();
}

/// T8: a client must not join frames of one answer with frames of the other.
TEST_P(QueryTest, AnswersReadAtDifferentTimesHaveDifferentNames) {
  decide({put(1, "k", std::string(3'000, 'a'))});
  const auto value = decide({read("k")});
  const auto ask = [&] {
    deliver(second_, DeliveryKind::kQuery, {read("k")}, value);
    return second_.answer(value).bytes[0];
  };
  EXPECT_EQ(ask(), 'a');
  EXPECT_EQ(ask(), 'a');
  EXPECT_EQ(second_.names[value].size(), 1u) << "the same answer: its frames may be joined";
  decide({put(2, "k", std::string(3'000, 'b'))});
  EXPECT_EQ(ask(), 'b');
  EXPECT_EQ(second_.names[value].size(), 2u);
}

TEST_P(QueryTest, QueryForWhatWasNotExecutedIsMetWithSilence) {
  const auto before = second_.hashes();
  deliver(second_, DeliveryKind::kQuery, {increment(1, "n"), read("n")}, 900);
  EXPECT_TRUE(second_.answers.empty());
  EXPECT_EQ(second_.count(WorkerCounter::kQueriesUnanswered), 1u);
  EXPECT_EQ(second_.hashes().recomputed, before.recomputed);
}

TEST_P(QueryTest, ReadsAreAnsweredFromWhatIsExecutedAndChangeNothing) {
  decide({put(1, "k", "v"), increment(2, "n")});
  const auto before = second_.hashes();
  deliver(second_, DeliveryKind::kRead, {read("k"), read("n"), read("none")}, 900);
  EXPECT_EQ(second_.answer(900).bytes, "v");
  EXPECT_EQ(second_.answer(900, 1).bytes, "1");
  EXPECT_EQ(second_.answer(900, 2).status, CommandStatus::kNotFound);
  EXPECT_EQ(second_.count(WorkerCounter::kReads), 3u);
  EXPECT_EQ(second_.hashes().recomputed, before.recomputed);
  EXPECT_EQ(second_.hashes().executed, before.executed);
}

TEST_P(QueryTest, WriteAmongReadsIsRefusedWithThem) {
  decide({put(1, "k", "v")});
  const auto before = second_.hashes();
  auto disguised = increment(2, "n");
  disguised.flags = kReadOnly;
  deliver(second_, DeliveryKind::kRead, {read("k"), increment(2, "n")}, 900);
  deliver(second_, DeliveryKind::kRead, {disguised}, 901);
  EXPECT_EQ(second_.answer(900).status, CommandStatus::kMalformed);
  EXPECT_EQ(second_.answer(900, 1).status, CommandStatus::kMalformed);
  EXPECT_EQ(second_.answer(901).status, CommandStatus::kMalformed);
  EXPECT_EQ(second_.hashes().recomputed, before.recomputed);
}

}  // namespace
}  // namespace annulus::statemachine
