// The rules by which scripts run on a guess. parallelizer_test.cc has the property test.
#include <gtest/gtest.h>

#include "services/lua/sha1.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

/// It names one key, and increments the one in its argument.
constexpr const char* kIncrementScript = "return select(2, pcall(redis.call, 'incr', ARGV[1]))";

class GuessedScriptTest : public EngineFixture {
 protected:
  explicit GuessedScriptTest(const ReplicaOptions& options = {.workers = 3, .is_upgraded = true})
      : EngineFixture(options, true) {
    decide({script("first", "first")});
  }

  TestCommand redis(const std::vector<std::string_view>& words) {
    ++writes_;
    return {session_, writes_, redis_body(words), kKv, 0, writes_ > 50 ? writes_ - 50 : 1};
  }
  TestCommand script(const std::string& named, const std::string& touched) {
    return redis({"eval", kIncrementScript, "1", named, touched});
  }
  void resume_all() {
    first_.stalled.clear();
    first_.poll();
  }

  std::uint64_t writes_ = 0;
  // Each of these belongs to another worker.
  const std::string low_ = key_in_class(1);
  const std::string middle_ = key_in_class(128);
  const std::string high_ = key_in_class(255);
};

TEST_F(GuessedScriptTest, AScriptNeedsOnlyTheOwnersOfItsKeys) {
  const std::uint64_t waited = first_.count(WorkerCounter::kAllWaited);
  first_.stalled = {2};
  EXPECT_EQ(answer_to(redis({"eval", kIncrementScript, "2", low_, middle_, middle_})).bytes,
            ":1\r\n");
  EXPECT_EQ(answer_to(script(middle_, middle_)).bytes, ":2\r\n");
  EXPECT_EQ(first_.count(WorkerCounter::kAllWaited), waited);
}

TEST_F(GuessedScriptTest, WhatFollowsAnEscapeIsHeldBackAndExecutedAgain) {
  first_.stalled = {2};
  const std::uint64_t first = decide({script(low_, low_), script(high_, low_), script(low_, low_)});
  const std::uint64_t second = decide({increment(++writes_, low_), read(low_)});
  EXPECT_FALSE(first_.has_answer(first, 2) || first_.has_answer(second, 1));
  resume_all();
  for (std::uint32_t i = 0; i < 3; ++i) {
    EXPECT_EQ(first_.answer(first, i).bytes, ":" + std::to_string(i + 1) + "\r\n");
  }
  EXPECT_EQ(first_.answer(second, 1).bytes, "4");
  EXPECT_EQ(first_.count(WorkerCounter::kEscaped), 1U);
  EXPECT_EQ(first_.count(WorkerCounter::kRolledBack), 2U);
  expect_same_state();
}

TEST_F(GuessedScriptTest, AScriptThatKeepsEscapingIsRarelyTriedAndIsNamed) {
  for (int i = 0; i < 200; ++i) decide({script(low_, high_)});
  EXPECT_LT(first_.count(WorkerCounter::kEscaped), 10U);
  const std::vector<Cause> causes = first_.engine().wait_causes().snapshot();
  ASSERT_EQ(causes.size(), 1U);
  EXPECT_TRUE(causes[0].text.ends_with(kv::redis::lua::sha1(kIncrementScript).text()));
  EXPECT_EQ(causes[0].commands, 201U);

  const std::uint64_t guessed = first_.count(WorkerCounter::kGuessed);
  for (int i = 0; i < 200; ++i) decide({script(low_, low_)});
  EXPECT_GT(first_.count(WorkerCounter::kGuessed), guessed + 10);
}

TEST_F(GuessedScriptTest, ACopyDoesNotOutliveItsScript) {
  const std::string digest(kv::redis::lua::sha1(kIncrementScript).text());
  const auto call = [&] { return answer_to(redis({"evalsha", digest, "1", high_, high_})).bytes; };
  EXPECT_EQ(call(), ":1\r\n");
  EXPECT_EQ(call(), ":2\r\n");
  decide({redis({"script", "flush"})});
  EXPECT_TRUE(call().starts_with("-NOSCRIPT"));
}

TEST_F(GuessedScriptTest, ADuplicateBetweenGuessesGetsTheHeldAnswer) {
  const TestCommand twice = script(high_, high_);
  EXPECT_EQ(first_.answer(decide({twice, twice, script(middle_, middle_)}), 1).bytes, ":1\r\n");
}

TEST_F(GuessedScriptTest, LongRepliesBehindAHeldOneDoNotStallTheWorkers) {
  const char* const repeat = "return ('x'):rep(1000):rep(ARGV[1])";
  decide({redis({"eval", repeat, "1", high_, "1"})});
  std::vector<TestCommand> commands{redis({"eval", repeat, "1", high_, "1"})};
  while (commands.size() < 16) commands.push_back(redis({"eval", repeat, "1", middle_, "1000"}));
  EXPECT_TRUE(first_.has_answer(decide(commands), 15));
}

TEST_F(GuessedScriptTest, AScriptEscapesWhileClassesHaveDifferentTimes) {
  const char* const time = "return redis.call('time')[1]";
  for (int i = 0; i < 2; ++i) decide({redis({"eval", time, "1", high_})});
  ClassStorage& storage = *first_.kv().class_storage();
  const Bytes clock = system_body(kv::KvStoredClock::of({.now = 5'000}));
  for (const std::uint32_t key_class : {170, 171, 172, 255}) {
    ASSERT_TRUE(storage.load_class(0, key_class, {}, clock).ok());
  }
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(answer_to(redis({"eval", time, "1", high_})).bytes, "$1\r\n0\r\n");
  }
}

class GuessInSmallStoreTest : public GuessedScriptTest {
 protected:
  GuessInSmallStoreTest()
      : GuessedScriptTest({.workers = 3, .limit_bytes = 1U << 20U, .is_upgraded = true}) {}
};

TEST_F(GuessInSmallStoreTest, AnEscapeMayTakeTheMemoryOfLaterCommands) {
  const char* const fill = "return redis.call('set', KEYS[1], ('x'):rep(ARGV[1]))";
  decide({redis({"eval", fill, "1", high_, "1"})});
  first_.stalled = {2};
  const std::uint64_t filled = decide({redis({"eval", fill, "1", high_, "1000000"})});
  const std::uint64_t late = decide({put(++writes_, middle_, std::string(60'000, 'y'))});
  resume_all();
  EXPECT_EQ(first_.answer(filled).bytes, "+OK\r\n");
  EXPECT_EQ(first_.answer(late).status, CommandStatus::kNoSpace);
  EXPECT_EQ(first_.count(WorkerCounter::kRolledBack), 1U);
  expect_same_state();
}

class ProposedScriptTest : public GuessedScriptTest {
 protected:
  ProposedScriptTest()
      : GuessedScriptTest({.speculate = Speculate::kEverything, .is_upgraded = true}) {}
};

TEST_F(ProposedScriptTest, ASingleWorkerRunsAScriptBeforeItsDecision) {
  for (int i = 0; i < 2; ++i) {
    const Bytes bytes = batch({script(low_, high_)}, sequence_ + 1);
    first_.push(bytes, value_id(sequence_ + 1), instance_ + 1, DeliveryKind::kProposed);
    first_.poll();
    EXPECT_FALSE(first_.has_answer(sequence_ + 1));
    decide_bytes(bytes);
  }
  EXPECT_EQ(first_.answer(sequence_).bytes, ":2\r\n");
  EXPECT_EQ(first_.count(WorkerCounter::kAnsweredEarly), 1U);
}

/// The last worker is stalled, and the proposed batch conflicts with no read.
class ReadBesideGuessTest : public GuessedScriptTest {
 protected:
  ReadBesideGuessTest()
      : GuessedScriptTest(
            {.workers = 3, .speculate = Speculate::kEverything, .is_upgraded = true}) {}

  /// `write` is decided, and the read then arrives behind a proposed batch.
  Answer read_after(const TestCommand& write, Bytes body) {
    first_.stalled = {2};
    decide({write});
    first_.push(batch({read(middle_)}, 900), value_id(900), instance_ + 1, DeliveryKind::kProposed);
    first_.poll();
    deliver(first_, DeliveryKind::kRead, {{0, 0, std::move(body), kKv, kReadOnly}}, 901);
    resume_all();
    return first_.answer(901);
  }
};

TEST_F(ReadBesideGuessTest, AReadDoesNotPassAScriptThatMayStillEscape) {
  EXPECT_EQ(read_after(script(high_, low_), read(low_).body).bytes, "1");
  EXPECT_EQ(first_.count(WorkerCounter::kEscaped), 1U);
}

TEST_F(ReadBesideGuessTest, AGuessedReadDoesNotPassTheWritesOfOtherWorkers) {
  const Bytes get = redis_body({"eval_ro", "return redis.call('get', ARGV[1])", "1", low_, high_});
  // The first call of a script is never tried on a guess.
  decide({{0, 0, get, kKv, kReadOnly}});
  EXPECT_EQ(read_after(put(++writes_, high_, "new"), get).bytes, "$3\r\nnew\r\n");
  EXPECT_EQ(first_.count(WorkerCounter::kEscaped), 1U);
}

}  // namespace
}  // namespace annulus::statemachine
