// Scripts and ticks do not make a restarted replica wait for its whole state, and everything that
// runs meanwhile has the result of sequential execution.
#include <gtest/gtest.h>

#include <random>

#include "tests/support/script_stream.h"
#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

using statemachine::key_in_class;
using statemachine::kKv;
using statemachine::redis_body;
using statemachine::WorkerCounter;
namespace kv = statemachine::kv;

class PartialLoadTest : public StoreFixture {
 protected:
  PartialLoadTest() {
    order_upgrade(consensus::Versions::at_level(consensus::kNewestLevel));
    std::vector<TestCommand> commands;
    for (std::uint32_t c = 0; c < kv::kKeyClasses; ++c) {
      commands.push_back(put(key_in_class(c), "7"));
      if (commands.size() == 32) decide(std::exchange(commands, {}));
    }
  }

  void restart_from_root() {
    ASSERT_TRUE(replica_->write_root(instance_));
    restart();
    first_ = instance_ + 1;
  }
  /// The engine may be waiting for a class, and then takes no value.
  std::uint64_t decide_while_loading(const std::vector<TestCommand>& commands) {
    while (replica_->deliveries.room() == 0) replica_->load_step();
    return decide(commands);
  }
  void expect_early_answer(const TestCommand& command, const std::string& expected) {
    const std::uint64_t value = decide({command});
    for (int i = 0; i < 2'000 && !replica_->has_answer(value); ++i) replica_->load_step();
    EXPECT_NE(replica_->answer(value).bytes.find(expected), std::string::npos)
        << replica_->answer(value).bytes;
    EXPECT_GT(replica_->loader.units_left(), kv::kKeyClasses - 24);
  }
  void expect_sequential_results() {
    ASSERT_TRUE(replica_->load()) << store_messages();
    EXPECT_EQ(replica_->answers,
              statemachine::AnswerMap(reference_.answers.lower_bound({first_, 0}),
                                      reference_.answers.end()));
    expect_same_state();
  }
  TestCommand tick(std::int64_t time) {
    return write(statemachine::to_bytes(kv::body_of({.op = kv::KvOp::kTime, .first = time})));
  }

  std::uint64_t first_ = 0;  // the first value after the last restart
};

class ScriptLoadTest : public PartialLoadTest {
 protected:
  /// The second key is not declared.
  static constexpr const char* kScript =
      "redis.call('incr', KEYS[1]) return redis.call('incrby', ARGV[1], 100)";
  const std::string declared_ = key_in_class(250);
  const std::string hidden_ = key_in_class(251);
};
INSTANTIATE_TEST_SUITE_P(All, ScriptLoadTest,
                         testing::Values(StoreSetup{}, StoreSetup{3}, StoreSetup{3, "graph"}),
                         testing::PrintToStringParamName());

TEST_P(ScriptLoadTest, ScriptWaitsOnlyForTheClassesThatItTouches) {
  restart_from_root();
  expect_early_answer(write(redis_body({"eval", kScript, "1", declared_, hidden_})), "107");
  EXPECT_LE(replica_->loader.counters()[LoaderCounter::kUnitsRequested].get(), 6U);
  expect_early_answer(write(redis_body({"get", declared_})), "8");
  expect_sequential_results();
}

TEST_P(ScriptLoadTest, StoredScriptsAndFunctionsAreFound) {
  decide({write(redis_body({"script", "load", kScript})),
          write(redis_body({"function", "load",
                            "#!lua name=l\nredis.register_function('f', function(_, words) "
                            "return redis.call('incrby', words[1], 1000) end)"}))});
  restart_from_root();
  const std::string digest(kv::redis::lua::sha1(kScript).text());
  expect_early_answer(write(redis_body({"evalsha", digest, "1", declared_, hidden_})), "107");
  expect_early_answer(write(redis_body({"fcall", "f", "0", hidden_})), "1107");
  expect_sequential_results();
}

TEST_P(ScriptLoadTest, TransactionWithAScriptIsUndoneAsAWhole) {
  restart_from_root();
  const statemachine::GroupParts parts{
      {kKv, redis_body({"incr", key_in_class(252)})},
      {kKv, redis_body({"eval", kScript, "1", declared_, hidden_})}};
  expect_early_answer(write(statemachine::atomic_body(parts), statemachine::kSystemService), "107");
  expect_sequential_results();
}

TEST_P(ScriptLoadTest, ScriptsThatFillTheMemoryAreRefusedAsOnAWholeState) {
  restart_from_root();
  for (std::uint32_t c = 0; c < 100; ++c) {
    decide_while_loading({write(redis_body(
        {"eval", "return redis.call('setrange', ARGV[1], 900000, 'x')", "0", key_in_class(c)}))});
  }
  EXPECT_NE(reference_.answer(instance_), reference_.answer(first_));
  expect_sequential_results();
}

TEST_P(ScriptLoadTest, RandomScriptsHaveTheResultsOfTheirOrder) {
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    SCOPED_TRACE(seed);
    statemachine::ScriptStream stream(seed);
    restart_from_root();
    for (std::uint64_t i = 0; i < 30; ++i) {
      decide_while_loading({write(stream.next()), write(stream.next()),
                            tick(static_cast<std::int64_t>(instance_)), write(stream.next())});
      for (std::uint64_t step = 0; step < seed % 4; ++step) replica_->load_step();
    }
    expect_sequential_results();
  }
}

class CutInLoadTest : public PartialLoadTest {
 protected:
  CutInLoadTest() {
    restart_from_root();
    replica_->storage().root.allows_cuts = true;
  }
  /// Loads only until the engine has made a cut behind the last value, and stores that.
  void write_root_during_load() {
    statemachine::StorageLink& link = replica_->storage();
    ASSERT_TRUE(
        replica_->deliveries.push({consensus::DeliveryKind::kCut, consensus::Instance{instance_}}));
    std::unique_ptr<statemachine::Cut> cut;
    for (int i = 0; i < 2'000 && !link.sealed_cuts.pop(cut); ++i) replica_->load_step();
    ASSERT_NE(cut, nullptr);
    replica_->store->take(std::move(cut), 0);
    ASSERT_TRUE(replica_->write_root(instance_));
    EXPECT_GT(replica_->loader.units_left(), kv::kKeyClasses / 2);
  }
  TestCommand append(const std::string& key) {
    return write(statemachine::kv_body(kv::KvOp::kAppend, key, "+"));
  }

  const std::string source_ = key_in_class(250);
  const std::string target_ = key_in_class(251);
};
INSTANTIATE_TEST_SUITE_P(All, CutInLoadTest,
                         testing::Values(StoreSetup{.has_default_sizes = true},
                                         StoreSetup{.workers = 3, .has_default_sizes = true}),
                         testing::PrintToStringParamName());

// The script holds the cut back until the very turn in which the classes of the copy meet.
TEST_P(CutInLoadTest, WritesThatHaveJustRunAreNotStoredAgain) {
  const auto script = [this](const std::string& key) {
    return write(redis_body({"eval", "return redis.call('strlen', KEYS[1])", "1", key}));
  };
  expect_early_answer(script(key_in_class(0)), "1");
  decide({tick(1), append(source_), append(target_),
          write(statemachine::kv_items(kv::KvOp::kCopy, {source_, target_}))});
  decide({script(target_)});
  write_root_during_load();
  expect_same_state_after_restart();
}

TEST_P(CutInLoadTest, AWaitingWriteThatWasSentTwiceIsStoredOnce) {
  const TestCommand command = append(source_);
  decide({command});
  decide({command});
  write_root_during_load();
  EXPECT_EQ(replica_->count(WorkerCounter::kStoredWhileWaiting), 1U);
  expect_same_state_after_restart();
}

class TickPassingTest : public PartialLoadTest {};
INSTANTIATE_TEST_SUITE_P(
    All, TickPassingTest,
    testing::Values(StoreSetup{.mode = kRecoveryModes[2], .has_default_sizes = true},
                    StoreSetup{.workers = 3, .mode = kRecoveryModes[2], .has_default_sizes = true}),
    testing::PrintToStringParamName());

TEST_P(TickPassingTest, CommandsPassTicksAndHaveTheResultsOfTheirOrder) {
  std::mt19937 random(1);
  const auto draw = [&]() -> TestCommand {
    const std::string key = "key" + std::to_string(random() % 600);
    switch (random() % 8) {
      case 0:
        return tick(static_cast<std::int64_t>(instance_));
      case 1:
        return write(
            statemachine::to_bytes(kv::body_of({.op = kv::KvOp::kPutTimed,
                                                .key = kv::bytes(key),
                                                .last = 1 + std::int64_t(random() % 60)})));
      case 2:
      case 3:
        return write(statemachine::kv_body(kv::KvOp::kAppend, key, "a"));
      default:
        return write(statemachine::kv_body(kv::KvOp::kLength, key));
    }
  };
  const auto decide_some = [&] {
    for (int i = 0; i < 20; ++i) decide_while_loading({draw(), draw(), draw(), draw(), draw()});
  };
  std::uint64_t passed = 0;
  for (int round = 0; round < 12; ++round) {
    SCOPED_TRACE(round);
    decide_some();
    ASSERT_TRUE(replica_->write_root(instance_));
    for (std::uint32_t c = 0; c < kv::kKeyClasses; ++c) {
      replica_->store->mark_missing(unit_of_key(key_in_class(c)));
    }
    ASSERT_TRUE(replica_->write_root(instance_)) << store_messages();
    decide({tick(static_cast<std::int64_t>(instance_))});
    decide_some();
    restart_from_root();
    // All images come first. The tails then wait while the commands are taken.
    while (!replica_->loader.has_images()) replica_->load_step();
    decide_some();
    passed += replica_->count(WorkerCounter::kRunBeforeTail);
    expect_sequential_results();
  }
  EXPECT_GT(passed, 200U);
}

}  // namespace
}  // namespace annulus::recovery
