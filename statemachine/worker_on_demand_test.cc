// A replica that executes while its state is written to disk, and while it is read back.
#include <gtest/gtest.h>

#include <random>

#include "tests/support/on_demand_fixture.h"

namespace annulus::statemachine {
namespace {

TEST_F(WorkerOnDemandTest, CommandWaitsForItsKeyClassAndIsAnsweredOnceThatIsHere) {
  fill(50);
  start();
  turns(1);
  EXPECT_GT(missing(), 30u);
  const auto write = order({{session_, ++last_, kv_body(kv::KvOp::kAppend, "key7", "er")}});
  const auto read_after = order({read("key7")});
  EXPECT_FALSE(started_.answers.contains({write, 0}));
  release(2);  // another one was under way
  expect_answered(write);
  expect_answered(read_after);
  EXPECT_EQ((started_.answers[{read_after, 0}].bytes), "older");
  EXPECT_GT(missing(), 30u) << "the class asked for last comes first";
  release(kAll);
  EXPECT_EQ(missing(), 0u);
  EXPECT_EQ(started_.exchange_.standing(), Standing::kWhole);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, RepeatedCommandThatWaitsIsExecutedOnce) {
  decide({increment(++last_, "n")});
  start();
  const TestCommand again = increment(++last_, "n");
  const auto once = order({again});
  const auto twice = order({again});
  EXPECT_TRUE(started_.answers.empty());
  release(kAll);
  expect_answered(once);
  expect_answered(twice);
  EXPECT_EQ((started_.answers[{twice, 0}].bytes), (started_.answers[{once, 0}].bytes));
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, CommandWithKeysOfSeveralClassesHoldsUpWhatFollowsUntilTheseAreHere) {
  fill(50);
  start();
  const auto several = order({many(kv::KvOp::kPutMany, {"key1", "a", "key2", "b"}, ++last_)});
  const auto after = order({put(++last_, "unknown", "c")});
  EXPECT_FALSE(started_.answers.contains({after, 0}));
  release(4);
  expect_answered(several);
  expect_answered(after);
  EXPECT_GT(missing(), 30u);
  release(kAll);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, CountOfAllEntriesWaitsForAll) {
  fill(50);
  start();
  const auto count = order({{session_, 1, kv_body(kv::KvOp::kCount, ""), kKv, kReadOnly}});
  release(10);
  EXPECT_FALSE(started_.answers.contains({count, 0}));
  release(kAll);
  expect_answered(count);
}

TEST_F(WorkerOnDemandTest, CountOfWhatEndsIsExactWhereASessionKeepsIt) {
  decide({timed("key", 1'000, 50)});
  start();
  const auto count = order({{session_, ++last_, kv_body(kv::KvOp::kCountExpiring, "")}});
  release(kAll);
  expect_answered(count);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, CopyBeginsWithItsFirstPartThoughTheWorkerMissedTheEndOfTheLast) {
  fill(50);
  ASSERT_TRUE(save());
  consensus::PartExchange& parts = first_.exchange_.parts();
  parts.begin(false);
  for (int i = 0; i < 1'000; ++i) first_.worker().poll(0, 8);
  ASSERT_EQ(parts.phase(), Phase::kWanted) << "its place among the values has not come yet";
  start();
  release(kAll);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, AskingForHashesDoesNotHoldUpTheValuesThatMakeTheStateWhole) {
  fill(10);
  ASSERT_TRUE(save([&] {
    if (last_ < 20) decide({increment(++last_, "n")});
  }));
  const auto ticket = started_.worker().ask_state_hashes();
  start_saved();
  release(kAll);
  StateHashes hashes;
  ASSERT_TRUE(started_.worker().state_hashes(ticket, hashes));
  EXPECT_EQ(hashes.recomputed, first_.hashes().recomputed);
}

TEST_F(WorkerOnDemandTest, StateWhoseKeysAreWatchedIsReadBackBeforeAnythingIsExecuted) {
  kv::KvRequest request{.op = kv::KvOp::kTime, .flags = kv::kWatch, .first = 1'000};
  Bytes body(kv::body_bytes(request));
  kv::encode(request, body);
  decide({{session_, ++last_, body}});
  fill(50);
  start();
  turns(1);
  EXPECT_EQ(missing(), 0u);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, KeyThatEndsWhileItsClassIsMissingWasThereForWhoAskedBefore) {
  fill(50);
  decide({timed("key7", 1'000, 50)});
  start();
  const auto before = order({read("key7")});
  order({time(1'050)});
  const auto after = order({read("key7")});
  EXPECT_FALSE(started_.answers.contains({after, 0}));
  release(kAll);
  expect_answered(before);
  expect_answered(after);
  EXPECT_EQ((started_.answers[{before, 0}].bytes), "v");
  EXPECT_EQ((started_.answers[{after, 0}].status), CommandStatus::kNotFound);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, DamagedSegmentHasAnotherReplicasStateFetched) {
  fill(50);
  start();
  held_->damage();
  order({put(++last_, "key1", "new"), put(++last_, "key2", "new")});
  testing::internal::CaptureStderr();
  release(1);
  EXPECT_NE(testing::internal::GetCapturedStderr().find("another replica"), std::string::npos);
  EXPECT_EQ(started_.exchange_.standing(), Standing::kDamaged);
  const auto lost = order({read("key1")});
  EXPECT_FALSE(started_.answers.contains({lost, 0}));
}

/// As random as clients are, whatever comes first from the disk: same answers, same state.
TEST_F(WorkerOnDemandTest, ComesToTheSameEndInWhateverOrderClassesAreReadBack) {
  std::mt19937_64 random(7);
  const auto key = [&] { return "key" + std::to_string(random() % 60); };
  TestCommand written = read("key1");
  bool repeated = false;
  const auto command = [&]() -> TestCommand {
    switch (random() % 16) {
      case 0:
        return many(kv::KvOp::kPutMany, {key(), "1", key(), "2"}, ++last_);
      case 1:
        return many(kv::KvOp::kRemoveMany, {key(), key()}, ++last_);
      case 2:
      case 3:
      case 4:
        return read(key());
      case 5:
        return {session_, ++last_, kv_body(kv::KvOp::kRemove, key())};
      case 7:
        return time(static_cast<std::int64_t>(1'000 + last_));
      case 8:
        return timed(key(), static_cast<std::int64_t>(1'000 + last_),
                     static_cast<std::int64_t>(1 + random() % 100));
      case 6:
        repeated = true;
        return written;
      default:
        return written = {session_, ++last_, kv_body(kv::KvOp::kAppend, key(), "more")};
    }
  };
  fill(60);
  start();
  std::vector<std::pair<std::uint64_t, std::uint32_t>> asked;
  for (int i = 0; i < 300; ++i) {
    std::vector<TestCommand> commands(1 + random() % 12);
    for (std::uint32_t c = 0; c < commands.size(); ++c) {
      repeated = false;
      commands[c] = command();
      commands[c].acked_below = last_ > 30 ? last_ - 30 : 1;
      // Until the first one's turn comes, its client may have had its answer.
      if (!repeated) asked.push_back({sequence_ + 1, c});
    }
    order(commands);
    if (random() % 5 == 0) release(random() % 3);
    while (started_.deliveries_.size() > 40) release(1);
  }
  release(kAll);
  EXPECT_GT(started_.count(WorkerCounter::kPutOff), 100u);
  for (const auto& [value, index] : asked) expect_answered(value, index);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, StateIsSavedWhileCommandsAreExecutedAndEachClassSeesEachOfThemOnce) {
  for (int i = 0; i < 40; ++i) decide({increment(++last_, "n" + std::to_string(i))});
  const std::uint64_t before = instance_;
  int next = 0;
  ASSERT_TRUE(save([&] {
    TestCommand command = increment(++last_, "n" + std::to_string(next++ % 40));
    command.acked_below = last_ > 30 ? last_ - 30 : 1;
    decide({command});
  }));
  EXPECT_GT(instance_, before + 200);
  EXPECT_GT(saved_.size(), 250u) << "a part for each key class";
  start_saved();
  release(kAll);
  EXPECT_GT(started_.count(WorkerCounter::kAgain), 50u);
  EXPECT_LT(started_.count(WorkerCounter::kAgain), instance_ - before)
      << "classes copied late have seen more";
  EXPECT_EQ(started_.exchange_.standing(), Standing::kWhole);
  expect_state_of_the_others();
}

TEST_F(WorkerOnDemandTest, CommandThatConcernsAllKeysHasTheCopyMadeWhileNothingIsExecuted) {
  fill(50);
  int parts = 0;
  EXPECT_FALSE(save([&] {
    if (++parts == 20) decide({{session_, ++last_, kv_body(kv::KvOp::kClear, "")}});
  }));
  EXPECT_LE(parts, 21);
  first_.poll();
  EXPECT_EQ(first_.count(WorkerCounter::kSavesGivenUp), 1u);
  fill(10);
  ASSERT_TRUE(save([] {}, true));
  EXPECT_EQ(saved_.size(), 1u);
  start_saved();
  EXPECT_EQ(missing(), 0u);
  expect_state_of_the_others();
}

/// By seed: what is executed while the state is saved, and in which order classes come back.
class WorkerSavedTest : public WorkerOnDemandTest, public testing::WithParamInterface<int> {};

TEST_P(WorkerSavedTest, SavedStateAndWhatFollowedComeToTheStateOfTheOthers) {
  std::mt19937_64 random(static_cast<std::uint64_t>(GetParam()));
  const auto key = [&] { return "key" + std::to_string(random() % 50); };
  const auto command = [&]() -> TestCommand {
    switch (random() % 16) {
      case 0:
        return many(kv::KvOp::kPutMany, {key(), "1", key(), "2", key(), "3"}, ++last_);
      case 1:
        return many(kv::KvOp::kRemoveMany, {key(), key()}, ++last_);
      case 2:
        return many(kv::KvOp::kReadMany, {key(), key()}, last_ + 1);
      case 3:
        return {session_, last_ + 1, kv_body(kv::KvOp::kCount, ""), kKv, kReadOnly};
      case 4:
        return {session_, ++last_, kv_body(kv::KvOp::kReadAndRemove, key())};
      case 5:
      case 6:
        return time(static_cast<std::int64_t>(1'000 + last_));
      case 7:
      case 8:
        return timed(key(), static_cast<std::int64_t>(1'000 + last_),
                     static_cast<std::int64_t>(1 + random() % 100));
      case 9:
        return {session_, ++last_, kv_body(kv::KvOp::kPut, key(), std::string(70, 'l'))};
      default:
        return {session_, ++last_, kv_body(kv::KvOp::kAppend, key(), "more")};
    }
  };
  const auto some = [&] {
    std::vector<TestCommand> commands(random() % 6);
    for (TestCommand& each : commands) {
      each = command();
      each.acked_below = last_ > 30 ? last_ - 30 : 1;
    }
    return commands;
  };
  fill(40);
  ASSERT_TRUE(save([&] {
    if (random() % 2 == 0) decide(some());
  }));
  for (int i = 0; i < 10; ++i) decide(some());
  start_saved();
  for (int i = 0; i < 40; ++i) {
    order(some());
    if (random() % 4 == 0) release(random() % 8);
    while (started_.deliveries_.size() > 30) release(1);
  }
  release(kAll);
  EXPECT_EQ(started_.exchange_.standing(), Standing::kWhole);
  expect_state_of_the_others();
}

INSTANTIATE_TEST_SUITE_P(Seeds, WorkerSavedTest, testing::Range(0, 20));

/// With room for some more entries.
class WorkerOnDemandLimitTest : public WorkerOnDemandTest {
 protected:
  WorkerOnDemandLimitTest() : WorkerOnDemandTest({.limit_bytes = 20'000}) {}
};

/// A command that waits keeps its room, though others after it are executed before.
TEST_F(WorkerOnDemandLimitTest, CommandExecutedEarlierTakesNoRoomOfOneThatWaits) {
  fill(100);
  start();
  release(50);
  std::vector<std::string> here;
  std::string missing;
  for (int i = 0; i < 100; ++i) {
    const std::string key = "key" + std::to_string(i);
    const std::uint64_t value = order({read(key)});
    started_.answers.contains({value, 0}) ? here.push_back(key) : void(missing = key);
  }
  ASSERT_TRUE(here.size() >= 2 && !missing.empty());
  // Leaves room for one of the two after it.
  const std::string most(first_.kv_.room() - 940, 'v');
  const std::uint64_t value =
      order({put(++last_, here[0], most), put(++last_, missing, std::string(560, 'v')),
             put(++last_, here[1], std::string(460, 'v'))});
  EXPECT_EQ((first_.answers[{value, 1}].status), CommandStatus::kOk);
  EXPECT_EQ((first_.answers[{value, 2}].status), CommandStatus::kNoSpace);
  release(kAll);
  for (std::uint32_t i = 0; i < 3; ++i) expect_answered(value, i);
  expect_state_of_the_others();
}

}  // namespace
}  // namespace annulus::statemachine
