// Writes that are taken back leave nothing, in memory or in a checkpoint. These tests live beside
// the simulator because they draw its Redis commands and plant its defects.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/lua/sha1.h"
#include "statemachine/batch/over_budget.h"
#include "statemachine/conditional_group.h"
#include "tests/sim/defects/defect.h"
#include "tests/sim/workloads/redis_commands.h"
#include "tests/support/redis_body.h"
#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

using statemachine::Answer;
using statemachine::CommandStatus;
using Words = std::vector<std::string>;

/// Repeats the commands in ARGV, each behind its number of words, until a budget ends it.
constexpr const char* kEndlessScript =
    "while true do local at = 1 while ARGV[at] do local last = at + ARGV[at] "
    "redis.pcall(unpack(ARGV, at + 1, last)) at = last + 1 end end";
constexpr const char* kFillScript =
    "for i = 1, ARGV[1] do redis.call('rpush', KEYS[1], i .. ('-'):rep(i % 9 == 0 and 2000 or 9)) "
    "end";

statemachine::Bytes body_of_words(const Words& words) {
  return statemachine::redis_body({words.begin(), words.end()});
}

class UndoTest : public StoreFixture {
 protected:
  struct Content {
    std::uint64_t hash = 0;
    std::uint64_t used_bytes = 0;
    bool operator==(const Content&) const = default;
  };

  UndoTest() { order_upgrade(consensus::Versions::at_level(consensus::kNewestLevel)); }
  ~UndoTest() override { planted_defect = Defect::kNone; }

  Answer run_body(statemachine::Bytes body, std::uint8_t service = statemachine::kKv) {
    return replica_->answer(decide({write(std::move(body), service)}));
  }
  std::string run(const Words& words) { return run_body(body_of_words(words)).bytes; }
  Answer run_transaction(const statemachine::GroupParts& parts) {
    statemachine::Bytes body = statemachine::atomic_body(parts);
    statemachine::make_all_or_nothing(*reinterpret_cast<statemachine::AtomicHead*>(body.data()));
    return run_body(std::move(body), statemachine::kSystemService);
  }
  Content content() {
    return {statemachine::content_of(replica_->services), replica_->kv().used_bytes()};
  }
  void expect_checkpoint_to_load() {
    const Content before = content();
    ASSERT_TRUE(replica_->write_root(instance_)) << store_messages();
    ASSERT_NO_FATAL_FAILURE(expect_same_state_after_restart());
    EXPECT_TRUE(content() == before);
  }

  Words draw() {
    const std::string key = generator_.key_of_any_type();
    switch (rng_.below(40)) {
      case 0:
        return {"setrange", "bitmap", std::to_string(rng_.below(120'000)), key};
      case 1:
        return {"rename", rng_.coin() ? "large" : key, rng_.coin() ? "large" : "larger"};
      case 2:
        return {"pexpire", key, "1"};
      default:
        return rng_.below(3) == 0 ? generator_.draw_unmodelled() : generator_.draw();
    }
  }
  /// Changes the state for good. Some keys are watched, and some have expired without being swept.
  void prepare_round(std::int64_t round) {
    using statemachine::kv::KvOp;
    for (int i = 0; i < 25; ++i) run(draw());
    if (round % 4 == 0) run({"eval", kFillScript, "1", "large", "400"});
    run_body(statemachine::to_bytes(statemachine::kv::body_of(
        {.op = KvOp::kTime, .flags = statemachine::kv::kWatch, .first = 20 * round})));
    run_body(statemachine::to_bytes(statemachine::kv::items_body(
        KvOp::kWatchKeys, {generator_.key_of_any_type(), "large", "bitmap"})));
    for (int i = 0; i < 5; ++i) run({"pexpire", generator_.key_of_any_type(), "20"});
  }

  /// Returns the first round in which an ended script has left a change, or 0.
  int first_faulty_round(int rounds) {
    generator_.set_scope({.writer = "w"});
    run({"script", "load", kEndlessScript});
    const std::string digest(statemachine::kv::redis::lua::sha1(kEndlessScript).text());
    for (int round = 1; round <= rounds; ++round) {
      run({"script", "budget", "instructions", "100000000"});
      prepare_round(round);
      run({"script", "budget", "instructions", std::to_string(10'000 + rng_.below(40'000))});
      Words script{"evalsha", digest, "0"};
      for (std::uint64_t left = 1 + rng_.below(40); left > 0; --left) {
        const Words words = rng_.below(200) == 0 ? Words{"flushall"} : draw();
        script.push_back(std::to_string(words.size()));
        script.insert(script.end(), words.begin(), words.end());
      }
      // The images of this cut are still being copied while the script runs.
      if (round % 3 == 0) replica_->store->demand_root(consensus::Instance{instance_});
      replica_->store_step(instance_);
      const Content before = content();
      EXPECT_NE(run(script).find("so its writes were undone"), std::string::npos) << round;
      if (content() != before) return round;
      if (round % 10 == 0) expect_checkpoint_to_load();
      if (HasFatalFailure()) return round;
    }
    return 0;
  }

  sim::Rng rng_{GetParam().workers};
  sim::RedisCommands generator_{rng_.fork(), 'a', 2'000};
};

INSTANTIATE_TEST_SUITE_P(All, UndoTest,
                         testing::Values(StoreSetup{.workers = 1, .has_default_sizes = true},
                                         StoreSetup{.workers = 3, .has_default_sizes = true}),
                         testing::PrintToStringParamName());

TEST_P(UndoTest, AScriptThatIsEndedAtAnyPointLeavesTheStateAsItWas) {
  EXPECT_EQ(first_faulty_round(60), 0);
}

TEST_P(UndoTest, TheCheckFindsARollbackThatLosesARemovedKey) {
  if (!kHasPlantedDefects) GTEST_SKIP() << "a build with sanitizers has no planted defects";
  planted_defect = Defect::kRemovalNotUndone;
  EXPECT_NE(first_faulty_round(60), 0);
}

TEST_P(UndoTest, ATransactionWhoseReplyIsTooLargeIsRefusedWhole) {
  using statemachine::kKv;
  run({"eval", kFillScript, "1", "list", "400"});
  run({"set", "counter", "1"});
  ASSERT_TRUE(replica_->write_root(instance_));
  const Content before = content();
  const statemachine::GroupParts writes = {
      {kKv, body_of_words({"incr", "counter"})},
      {kKv, body_of_words({"rename", "list", "other"})},
      {statemachine::kBtree, statemachine::to_bytes(statemachine::btree::insert_body(7, "seven"))},
      {kKv, body_of_words({"del", "other"})}};
  // First one reply is too large, and then the sum of two.
  for (const std::size_t replies : {1, 2}) {
    const std::string script = "return ('x'):rep(" + std::to_string(70'000'000 / replies) + ")";
    statemachine::GroupParts parts = writes;
    parts.insert(parts.end(), replies, {kKv, body_of_words({"eval_ro", script, "0"})});
    EXPECT_EQ(run_transaction(parts).status, CommandStatus::kTooLarge);
    EXPECT_TRUE(content() == before);
    ASSERT_NO_FATAL_FAILURE(expect_checkpoint_to_load());
  }
  EXPECT_EQ(run_transaction(writes).status, CommandStatus::kOk);
  EXPECT_LT(content().used_bytes, before.used_bytes);
  expect_checkpoint_to_load();
}

bool is_over_budget(const Answer& answer) {
  return statemachine::is_over_budget(answer.status, std::as_bytes(std::span{answer.bytes}));
}

statemachine::GroupParts parts_of(const std::vector<Words>& commands, std::size_t times = 1) {
  statemachine::GroupParts parts;
  for (; times > 0; --times) {
    for (const Words& words : commands) parts.push_back({statemachine::kKv, body_of_words(words)});
  }
  return parts;
}

TEST_P(UndoTest, TheScriptsOfATransactionShareOneBudget) {
  run({"script", "budget", "instructions", "100000"});
  run({"function", "load",
       "#!lua name=l\nredis.register_function('f', function() for i = 1, 30000 do end end)"});
  ASSERT_TRUE(replica_->write_root(instance_));
  const std::string loop = "for i = 1, 30000 do end";
  for (const Words& script :
       std::vector<Words>{{"eval", loop, "0"}, {"eval_ro", loop, "0"}, {"fcall", "f", "0"}}) {
    const Content before = content();
    EXPECT_TRUE(is_over_budget(run_transaction(parts_of({{"incr", "n"}, script}, 500))));
    EXPECT_TRUE(is_over_budget(run_transaction(parts_of({{"incr", "n"}, script}, 4))));
    EXPECT_TRUE(content() == before);
    ASSERT_NO_FATAL_FAILURE(expect_checkpoint_to_load());
    EXPECT_EQ(run_transaction(parts_of({{"incr", "n"}, script}, 2)).status, CommandStatus::kOk);
  }
  EXPECT_EQ(run({"get", "n"}), "$1\r\n6\r\n");
}

TEST_P(UndoTest, AnyBudgetThatEndsAScriptOrALibraryEndsItsTransaction) {
  for (const Words& words :
       std::vector<Words>{{"eval", "return ('x'):rep(2^29)", "0"},
                          {"function", "load", "#!lua name=l\nlocal x = ('x'):rep(2^29)"}}) {
    EXPECT_TRUE(is_over_budget(run_transaction(parts_of({{"incr", "n"}, words}))));
    EXPECT_EQ(run({"exists", "n"}), ":0\r\n");
  }
}

TEST_P(UndoTest, ATransactionOfCostlyCommandsIsUndone) {
  for (const char* key : {"a", "b"})
    run({"eval", "redis.call('set', KEYS[1], KEYS[1]:rep(2^23))", "1", key});
  const Content before = content();
  for (const std::vector<Words>& commands : std::vector<std::vector<Words>>{
           {{"copy", "a", "c", "replace"}},
           {{"copy", "a", "c", "replace"}, {"copy", "b", "c", "replace"}},
           {{"incr", "n"}, {"bitcount", "a"}}}) {
    EXPECT_TRUE(is_over_budget(run_transaction(parts_of(commands, 500)))) << commands[0][1];
    EXPECT_TRUE(content() == before);
  }
  EXPECT_TRUE(is_over_budget(run_transaction(parts_of({{"script", "kill"}}, 2'010))));
  ASSERT_NO_FATAL_FAILURE(expect_checkpoint_to_load());
  EXPECT_EQ(run_transaction(parts_of({{"copy", "a", "c", "replace"}}, 20)).status,
            CommandStatus::kOk);
}

TEST_P(UndoTest, ATransactionIsUndoneAfterAFlushOrForLackOfMemory) {
  run({"eval", kFillScript, "1", "list", "400"});
  run({"set", "n", "5"});
  run({"script", "budget", "instructions", "10000"});
  statemachine::GroupParts parts = parts_of({{"incr", "n"}, {"eval", "while true do end", "0"}}, 9);
  parts.insert(parts.begin(), {statemachine::kKv, statemachine::to_bytes(statemachine::kv::body_of(
                                                      {.op = statemachine::kv::KvOp::kClear}))});
  ASSERT_TRUE(replica_->write_root(instance_));
  const Content before = content();
  EXPECT_TRUE(is_over_budget(run_transaction(parts)));
  EXPECT_TRUE(content() == before);
  ASSERT_NO_FATAL_FAILURE(expect_checkpoint_to_load());

  run({"script", "budget", "instructions", "100000000"});
  run({"setrange", "text", "15000000", "x"});
  const Content with_text = content();
  parts = parts_of({{"incr", "n"}, {"del", "list"}});
  for (const char* copy : {"a", "b", "c", "d"}) {
    parts.push_back({statemachine::kKv, body_of_words({"copy", "text", copy})});
  }
  EXPECT_EQ(run_transaction(parts).status, CommandStatus::kNoSpace);
  EXPECT_TRUE(content() == with_text);
  expect_checkpoint_to_load();
}

TEST_P(UndoTest, ALargeCollectionThatChangesItsClassIsInTheNextCheckpoint) {
  const std::string neighbour = statemachine::key_in_class(statemachine::key_class_of_key("list"));
  for (int i = 0; i < 12; ++i) {
    run({"eval", kFillScript, "1", "list", std::to_string(i < 6 ? 1'000 : 50)});
    run({"eval", kFillScript, "1", neighbour, "200"});
  }
  const std::string elements = run({"lrange", "list", "1", "2000"});
  ASSERT_TRUE(replica_->write_root(instance_));
  EXPECT_EQ(run({"rename", "list", "second"}), "+OK\r\n");
  run({"lpop", "second"});
  ASSERT_NO_FATAL_FAILURE(expect_checkpoint_to_load());
  EXPECT_TRUE(run({"lrange", "second", "0", "1999"}) == elements);
}

// The string is so large that its new class gets an image. Its last segment also has a piece of the
// neighbour.
TEST_P(UndoTest, ALongStringThatChangesItsClassIsInTheNextCheckpoint) {
  using statemachine::kv::kPieceBytes;
  const std::string neighbour = statemachine::key_in_class(statemachine::key_class_of_key("text"));
  const auto fill = [this](const std::string& key, std::uint32_t pieces) {
    run({"eval", "redis.call('set', KEYS[1], ('x'):rep(ARGV[1]))", "1", key,
         std::to_string(pieces * kPieceBytes)});
  };
  const auto ones_in = [this](const std::string& key) {
    return run({"eval", "return redis.call('bitcount', KEYS[1])", "1", key});
  };
  fill("text", 24);
  fill(neighbour, 1);
  ASSERT_TRUE(replica_->write_root(instance_));
  EXPECT_EQ(run({"rename", "text", "second"}), "+OK\r\n");
  ASSERT_NO_FATAL_FAILURE(expect_checkpoint_to_load());
  EXPECT_EQ(ones_in("second"), ":" + std::to_string(4 * 24 * kPieceBytes) + "\r\n");
  EXPECT_EQ(ones_in(neighbour), ":" + std::to_string(4 * kPieceBytes) + "\r\n");
}

}  // namespace
}  // namespace annulus::recovery
