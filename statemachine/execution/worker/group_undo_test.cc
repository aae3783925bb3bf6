// An atomic group with make_all_or_nothing() takes effect as a whole or not at all, whichever limit
// one of its parts meets.
#include "statemachine/batch/over_budget.h"
#include "statemachine/conditional_group.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

class GroupUndoTest : public EachSetupFixture {
 protected:
  using Part = GroupParts::value_type;
  using enum CommandStatus;

  explicit GroupUndoTest(std::uint64_t limit_bytes = 200'000)
      : EachSetupFixture({.speculate = Speculate::kEverything, .limit_bytes = limit_bytes}) {
    raise_level(first_level_with(&Rules::undoes_failed_groups) - 1);
    run(redis({"script", "budget", "instructions", "100000"}));
  }

  void raise_level(std::uint16_t level = first_level_with(&Rules::undoes_failed_groups)) {
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push_upgrade(consensus::Versions::at_level(level), instance_);
    }
  }
  static Part redis(const std::vector<std::string_view>& words) { return {kKv, redis_body(words)}; }
  static Part flush() { return {kKv, to_bytes(kv::body_of({.op = kv::KvOp::kClear}))}; }
  static Part endless() { return redis({"eval", "while true do end", "0"}); }
  static Part count() { return {kKv, kv_body(kv::KvOp::kIncrement, "count", "", 1)}; }
  static Part deposit(std::uint32_t amount) {
    return {kLedger, system_body(LedgerOrder{.op = LedgerOp::kDeposit, .amount = amount})};
  }

  /// The second replica gets the command as a proposed one first.
  Answer run(const Part& command) {
    ++writes_;
    const Bytes bytes =
        batch({{session_, writes_, command.second, command.first, 0, writes_}}, sequence_ + 1);
    second_.push(bytes, value_id(sequence_ + 1), instance_ + 1, DeliveryKind::kProposed);
    second_.poll();
    return first_.answer(decide_bytes(bytes));
  }
  Answer run_group(const GroupParts& parts) {
    Bytes group = atomic_body(parts);
    make_all_or_nothing(*reinterpret_cast<AtomicHead*>(group.data()));
    return run({kSystemService, group});
  }
  /// Returns the answer to a group that must leave no change.
  Answer run_undone(const GroupParts& parts) {
    const auto before = std::pair(content_of(first_.services), first_.kv().used_bytes());
    const Answer answer = run_group(parts);
    EXPECT_EQ(std::pair(content_of(first_.services), first_.kv().used_bytes()), before);
    expect_same_state();
    return answer;
  }
  static bool is_over_budget(const Answer& answer) {
    return statemachine::is_over_budget(answer.status, kv::bytes(answer.bytes));
  }
  /// The set takes more than half of the store.
  void fill_set(std::string_view key) {
    const std::string member(1'000, 'm');
    for (int i = 0; i < 110; ++i) run(redis({"sadd", key, std::to_string(i) + member}));
  }

  std::uint64_t writes_ = 0;
};
INSTANTIATE_FOR_EACH_SETUP(GroupUndoTest);

TEST_P(GroupUndoTest, AGroupIsHalfDoneBelowTheLevel) {
  fill_set("total");
  EXPECT_EQ(run_group({redis({"sunionstore", "copy", "total"}), count()}).status, kOk);
  EXPECT_EQ(run(redis({"exists", "copy", "count"})).bytes, ":1\r\n");
  EXPECT_EQ(run_group({flush(), count(), endless(), count()}).status, kOk);
  EXPECT_EQ(run(redis({"get", "count"})).bytes, "$1\r\n1\r\n");
}

TEST_P(GroupUndoTest, APartThatLacksMemoryUndoesTheGroup) {
  raise_level();
  fill_set("total");
  const std::string_view library =
      "#!lua name=l\nredis.register_function('f', function() return 1 end)";
  for (const Part& greedy :
       {redis({"sunionstore", "copy", "total"}), redis({"copy", "total", "copy"}),
        redis({"eval", "return redis.call('copy', 'total', 'copy')", "0"}),
        redis({"eval", "redis.pcall('copy', 'total', 'copy') return 1", "0"}),
        redis({"eval", "redis.call('incr', 'n') redis.call('setrange', 'text', 1e6, 1)", "0"})}) {
    EXPECT_EQ(run_undone({count(), redis({"function", "load", library}),
                          redis({"script", "load", "return 1"}), redis({"swapdb", "1", "2"}),
                          greedy, redis({"del", "total"})})
                  .status,
              kNoSpace);
    EXPECT_EQ(run(redis({"fcall", "f", "0"})).bytes, "-ERR Function not found\r\n");
  }
}

TEST_P(GroupUndoTest, AScriptThatAFullStoreDoesNotAdmitUndoesTheGroup) {
  raise_level();
  fill_set("total");
  run(redis({"eval", "redis.call('incr', 'n') redis.call('copy', 'total', 'copy')", "0"}));
  EXPECT_EQ(run_undone({redis({"del", "n"}), redis({"eval", "#!lua\nreturn 1", "0"})}).status,
            kNoSpace);
}

TEST_P(GroupUndoTest, OnlyTheErrorOfALimitUndoesTheGroup) {
  raise_level();
  const Answer refused = run_undone({count(), redis({"publish", std::string(2'000, 'c'), "m"})});
  EXPECT_EQ(refused.status, kTooLarge);
  EXPECT_TRUE(refused.bytes.starts_with("ERR channel is too long")) << refused.bytes;
  const std::string_view grows =
      "#!lua flags=declared-keys\nreturn redis.call('setrange', KEYS[1], 100000, 1)";
  EXPECT_TRUE(run_undone({count(), redis({"eval_keys", grows, "1", "text"})})
                  .bytes.contains("may add at most 64 KiB"));
  EXPECT_EQ(
      run_group({count(), redis({"sadd", "count", "m"}), redis({"eval", "error()", "0"})}).status,
      kOk);
  EXPECT_EQ(run(redis({"get", "count"})).bytes, "$1\r\n1\r\n");
}

TEST_P(GroupUndoTest, AFlushIsUndone) {
  raise_level();
  fill_set("total");
  run(redis({"set", "text", "precious", "ex", "100"}));
  for (const std::uint64_t key : {1ULL, 1ULL << 50U}) {
    run({kBtree, to_bytes(btree::insert_body(key, std::string(key == 1 ? 3 : 300, 'v')))});
  }
  const Part clear_tree{kBtree, to_bytes(btree::body_of({.op = btree::BtreeOp::kClear}))};
  const Part insert{kBtree, to_bytes(btree::insert_body(1, "new"))};
  EXPECT_TRUE(
      is_over_budget(run_undone({count(), flush(), clear_tree, insert, count(), endless()})));
  EXPECT_TRUE(
      is_over_budget(run_undone({redis({"eval", "redis.call('flushdb')", "0"}), endless()})));
  EXPECT_EQ(
      run_group({flush(), clear_tree, redis({"eval", "redis.call('incr', 'n')", "0"})}).status,
      kOk);
  EXPECT_EQ(run(redis({"dbsize"})).bytes, ":1\r\n");
  expect_same_state();
}

TEST_P(GroupUndoTest, RemovedCollectionsBeyondTheHeadroomCanStillBeRestored) {
  raise_level();
  fill_set("total");
  EXPECT_TRUE(is_over_budget(run_undone({redis({"del", "total"}), count(), endless()})));
  // Each removed copy would keep its memory until the group ends.
  run(redis({"spop", "total", "50"}));
  GroupParts copies;
  for (int i = 0; i < 10; ++i) {
    copies.insert(copies.end(), {redis({"copy", "total", "copy"}), redis({"del", "copy"})});
  }
  EXPECT_EQ(run_undone(copies).status, kNoSpace);
  copies.resize(4);
  EXPECT_EQ(run_group(copies).status, kOk);
}

TEST_P(GroupUndoTest, AWriteWithoutAnInverseMayBeFollowedOnlyByBoundedParts) {
  raise_level();
  for (const Part& own : {deposit(1), Part{kJournal, to_bytes("write")}}) {
    const Answer refused = run_undone({count(), own, redis({"eval", "return 1", "0"})});
    EXPECT_EQ(refused.status, kTooLarge);
    EXPECT_TRUE(refused.bytes.contains("nothing was changed"));
    EXPECT_EQ(run_group({redis({"eval", "return 1", "0"}), own, count(), own}).status, kOk);
  }
  EXPECT_EQ(run(redis({"get", "count"})).bytes, "$1\r\n2\r\n");
  expect_same_state();
}

TEST_P(GroupUndoTest, AGroupMustFitIntoAServiceWithoutInverses) {
  raise_level();
  EXPECT_EQ(run_undone({count(), deposit(600U << 20U), deposit(600U << 20U)}).status, kNoSpace);
  EXPECT_EQ(run_group({count(), deposit(600U << 20U), deposit(400U << 20U)}).status, kOk);
}

TEST_P(GroupUndoTest, BeyondItsBudgetAGroupThatCannotBeUndoneSkipsOnlyReads) {
  raise_level();
  GroupParts parts(2'010, {kKv, to_bytes(kv::body_of({.op = kv::KvOp::kCountExpiring}))});
  parts.insert(parts.begin(), deposit(1));
  parts.push_back(count());
  const Answer answer = run_group(parts);
  EXPECT_EQ(answer.status, kOk);
  EXPECT_TRUE(answer.bytes.contains(kv::text(kOverBudgetMark)));
  EXPECT_EQ(run(redis({"get", "count"})).bytes, "$1\r\n1\r\n");
}

class LargeGroupUndoTest : public GroupUndoTest {
 protected:
  LargeGroupUndoTest() : GroupUndoTest(64U << 20U) {}
};
INSTANTIATE_TEST_SUITE_P(One, LargeGroupUndoTest, testing::Values(kEngineSetups[3]),
                         testing::PrintToStringParamName());

TEST_P(LargeGroupUndoTest, ALargeFlushIsCopiedOnlyIfALaterPartMayFail) {
  raise_level();
  for (const char* key : {"a", "b"}) run(redis({"setrange", key, "9000000", "x"}));
  EXPECT_TRUE(is_over_budget(run_undone({flush(), count(), endless()})));
  EXPECT_EQ(run_group({redis({"sadd", "s", "m"}), flush(), count()}).status, kOk);
  EXPECT_EQ(run(redis({"dbsize"})).bytes, ":1\r\n");
  expect_same_state();
}

}  // namespace
}  // namespace annulus::statemachine
