// What a replica sends for a batch that names another replier, if it races.
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class RaceTest : public EachSetupFixture {
 protected:
  static constexpr std::uint16_t kOther = 1;

  RaceTest() { first_.races = true; }
  void listen_to_every_topic() {
    consensus::TopicFilter filter;
    filter.words.fill(~std::uint64_t{0});
    first_.replies.hints().set_wanted(filter);
  }
};
INSTANTIATE_FOR_EACH_SETUP(RaceTest);

/// Only a batch with an index shows at once that it has no reads.
TEST_P(RaceTest, ShortAnswersToWritesAreThoseOfTheReplier) {
  const std::uint64_t value = decide({increment(1, "n"), increment(2, "n")}, kOther);
  for (const std::uint32_t command : {0, 1}) {
    ASSERT_EQ(first_.has_answer(value, command), GetParam().indexed);
    if (!GetParam().indexed) continue;
    EXPECT_EQ(first_.answer(value, command), second_.answer(value, command));
  }
  expect_same_state();
}

TEST_P(RaceTest, AReplicaThatDoesNotRaceStaysSilent) {
  first_.races = false;
  EXPECT_FALSE(first_.has_answer(decide({put(1, "k", "v")}, kOther)));
}

TEST_P(RaceTest, ABatchWithAReadIsLeftToItsReplier) {
  const std::uint64_t value = decide({put(1, "k", "v"), read("k")}, kOther);
  EXPECT_FALSE(first_.has_answer(value, 0) || first_.has_answer(value, 1));
  EXPECT_EQ(second_.answer(value, 1).bytes, "v");
}

TEST_P(RaceTest, ABatchThatNobodyWaitsForIsNotAnswered) {
  EXPECT_FALSE(first_.has_answer(decide({put(1, "k", "v")}, kNoReplica)));
}

TEST_P(RaceTest, ALongAnswerIsLeftToTheReplier) {
  const std::string long_value(200, 'v');
  decide({put(1, "k", long_value)});
  const std::uint64_t value =
      decide({{session_, 2, kv_body(kv::KvOp::kReadAndRemove, "k")}}, kOther);
  EXPECT_FALSE(first_.has_answer(value));
  EXPECT_EQ(second_.answer(value).bytes, long_value);
}

TEST_P(RaceTest, AWriteThatWakesOtherClientsIsLeftToTheReplier) {
  listen_to_every_topic();
  const std::uint64_t value = decide({{session_, 1, kv_body(kv::KvOp::kClear, "")}}, kOther);
  EXPECT_FALSE(first_.has_answer(value));
  std::uint64_t topic = 0;
  EXPECT_FALSE(first_.replies.hints().next_raised(topic));
}

class RaceOfWorkersTest : public EngineFixture {
 protected:
  static constexpr std::uint16_t kOther = 1;

  RaceOfWorkersTest() : EngineFixture({.workers = 3, .speculate = Speculate::kEverything}, true) {
    first_.races = true;
  }
  /// Returns whether the racer answers a write that it has executed before the decision.
  bool answers_speculated(const TestCommand& write) {
    first_.push(batch({write}, sequence_ + 1, kOther), value_id(sequence_ + 1), instance_ + 1,
                DeliveryKind::kProposed);
    first_.poll();
    EXPECT_FALSE(first_.has_answer(sequence_ + 1));
    return first_.has_answer(decide({write}, kOther));
  }
};

TEST_F(RaceOfWorkersTest, ASpeculatedWriteIsRacedOnlyIfItsAnswerIsShort) {
  EXPECT_TRUE(answers_speculated(put(1, "k", std::string(200, 'v'))));
  EXPECT_FALSE(answers_speculated({session_, 2, kv_body(kv::KvOp::kReadAndRemove, "k")}));
}

TEST_F(RaceOfWorkersTest, AReplicaDoesNotRaceWhileOneOfItsWorkersLags) {
  const std::string key = key_in_class(0);
  std::uint64_t writes = 0;
  const auto is_raced = [&] {
    return first_.has_answer(decide({put(++writes, key, "v")}, kOther));
  };
  first_.stalled = {2};
  EXPECT_TRUE(is_raced());
  while (writes <= consensus::kRaceBacklogMax) is_raced();
  EXPECT_FALSE(is_raced());
  first_.stalled.clear();
  first_.poll();
  EXPECT_TRUE(is_raced());
}

}  // namespace
}  // namespace annulus::statemachine
