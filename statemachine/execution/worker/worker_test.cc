// Who waits for whom. There are four workers, and the last one is stalled.
#include "statemachine/execution/worker/worker.h"

#include "services/btree/btree_bodies.h"
#include "services/btree/btree_classes.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class StalledWorkerTest : public testing::WithParamInterface<bool>, public EngineFixture {
 protected:
  static constexpr std::uint32_t kStalled = 3;

  StalledWorkerTest() : EngineFixture({.workers = 4}, GetParam()) {
    for (std::uint32_t worker = 0; worker <= kStalled; ++worker) {
      decide({put(++writes_, key_of(worker), "old")});
    }
    first_.stalled = {kStalled};
  }

  static std::string key_of(std::uint32_t worker) { return key_in_class(64 * worker + 32); }
  TestCommand write(Bytes body, std::uint8_t service = kKv) {
    return {session_, ++writes_, std::move(body), service};
  }
  TestCommand tick() { return write(kv_body(kv::KvOp::kTime, "", "", 5'000)); }
  TestCommand rename(std::uint32_t from, std::uint32_t to) {
    return write(kv_items(kv::KvOp::kMove, {key_of(from), key_of(to)}));
  }
  TestCommand read_many(std::uint32_t one, std::uint32_t other) const {
    return {session_, 1, kv_items(kv::KvOp::kReadMany, {key_of(one), key_of(other)}), kKv,
            kReadOnly};
  }

  /// Orders a write for each worker, and returns the workers that answer theirs.
  std::set<std::uint32_t> workers_that_go_on() {
    std::vector<TestCommand> commands;
    for (std::uint32_t worker = 0; worker <= kStalled; ++worker) {
      commands.push_back(put(++writes_, key_of(worker), "new"));
    }
    const std::uint64_t value = decide(commands);
    std::set<std::uint32_t> workers;
    for (std::uint32_t worker = 0; worker <= kStalled; ++worker) {
      if (first_.has_answer(value, worker)) workers.insert(worker);
    }
    return workers;
  }
  void expect_others_go_on() {
    EXPECT_EQ(workers_that_go_on(), (std::set<std::uint32_t>{0, 1, 2}));
  }
  void release() {
    first_.stalled.clear();
    first_.poll();
  }
  void TearDown() override {
    release();
    EXPECT_EQ(raw(first_.engine().executed()), instance_);
    expect_same_state();
  }

  std::uint64_t writes_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Indexed, StalledWorkerTest, testing::Bool());

TEST_P(StalledWorkerTest, OthersGoOnPastATick) {
  const auto value = decide({tick()});
  expect_others_go_on();
  EXPECT_FALSE(first_.has_answer(value));
  release();
  EXPECT_EQ(first_.answer(value).bytes, kv::integer(5'000));
}

class StalledRangeTest : public StalledWorkerTest {
 protected:
  /// Each worker has two entries.
  StalledRangeTest() {
    release();
    for (std::uint32_t entry = 0; entry < 2 * (kStalled + 1); ++entry) {
      decide({write(to_bytes(btree::insert_body(key_of_entry(entry), "value")), kBtree)});
    }
    first_.stalled = {kStalled};
  }
  static std::uint64_t key_of_entry(std::uint32_t entry) {
    return btree::class_first(btree::kKeyClasses * (entry / 2 * 2 + 1) / 8) + entry % 2;
  }
  std::uint64_t decide_range(std::uint32_t limit) {
    const std::string body = btree::range_body(key_of_entry(0), btree::kLastKey, limit);
    return decide({{session_, 1, to_bytes(body), kBtree, kReadOnly}});
  }
  void expect_entries(std::uint64_t value, std::uint32_t count) {
    btree::Entries expected;
    for (std::uint32_t i = 0; i < count; ++i) expected.emplace_back(key_of_entry(i), "value");
    EXPECT_EQ(btree::entries_of(first_.answer(value)), expected);
    EXPECT_EQ(btree::RangeReply(btree::bytes(first_.answer(value).bytes)).more(), count < 8);
  }
};
INSTANTIATE_TEST_SUITE_P(Indexed, StalledRangeTest, testing::Bool());

TEST_P(StalledRangeTest, ARangeThatEndsInItsFirstPartWaitsForNoOtherWorker) {
  const std::uint64_t executed = first_.count(WorkerCounter::kExecuted);
  const auto value = decide_range(1);
  ASSERT_TRUE(first_.has_answer(value));
  expect_entries(value, 1);
  release();
  EXPECT_EQ(first_.count(WorkerCounter::kExecuted), executed + 1);
}

TEST_P(StalledRangeTest, LaterOwnersWaitForTheFirstPartAndThenLeaveTheirsOut) {
  first_.stalled = {1};
  const std::uint64_t executed = first_.count(WorkerCounter::kExecuted);
  const std::string body = btree::range_body(key_of_entry(2), btree::kLastKey, 1);
  const auto value = decide({{session_, 1, to_bytes(body), kBtree, kReadOnly}});
  EXPECT_FALSE(first_.has_answer(value));
  release();
  EXPECT_EQ(btree::entries_of(first_.answer(value)), (btree::Entries{{key_of_entry(2), "value"}}));
  EXPECT_EQ(first_.count(WorkerCounter::kExecuted), executed + 1);
}

TEST_P(StalledRangeTest, TheOwnersOfACountDoNotWaitForEachOther) {
  first_.stalled = {1};
  const std::string body = btree::body_of({.op = btree::BtreeOp::kCount, .last = btree::kLastKey});
  const auto value = decide({{session_, 1, to_bytes(body), kBtree, kReadOnly}});
  EXPECT_EQ(workers_that_go_on(), (std::set<std::uint32_t>{0, 2, 3}));
  release();
  EXPECT_EQ(first_.answer(value).bytes, btree::integer(8));
}

TEST_P(StalledRangeTest, ALongerRangeIsMergedFromItsParts) {
  release();
  for (std::uint32_t limit = 2; limit <= 8; ++limit) expect_entries(decide_range(limit), limit);
}

TEST_P(StalledRangeTest, RangesAloneMoveTheOwners) {
  release();
  std::vector<TestCommand> ranges;
  for (std::uint32_t key_class = 0; key_class < 64; ++key_class) {
    const std::string body = btree::range_body(btree::class_first(key_class), btree::kLastKey, 1);
    ranges.push_back({session_, 1, to_bytes(body), kBtree, kReadOnly});
  }
  for (int batch = 0; batch < 100; ++batch) decide(ranges);
  EXPECT_EQ(first_.count(WorkerCounter::kOwnersMoved), 1U);
}

TEST_P(StalledWorkerTest, OthersGoOnPastADuplicate) {
  const auto value = decide({put(2, key_of(1), "old"), put(4, key_of(kStalled), "old")});
  EXPECT_EQ(first_.answer(value), kv::kDone);
  expect_others_go_on();
}

TEST_P(StalledWorkerTest, WorkerThatCollectsATickGoesOnPastADuplicateOfAnotherCommand) {
  decide({tick()});
  EXPECT_EQ(answer_to(put(1, key_of(0), "old")), kv::kDone);
  expect_others_go_on();
}

TEST_P(StalledWorkerTest, DuplicateOfACommandWhosePartsAreMissingIsAnsweredOnceTheyAreThere) {
  const TestCommand remove = write(kv_items(kv::KvOp::kRemoveMany, {key_of(0), key_of(kStalled)}));
  decide({remove});
  const auto again = decide({remove});
  EXPECT_FALSE(first_.has_answer(again));
  release();
  EXPECT_EQ(first_.answer(again).bytes, kv::integer(2));
}

TEST_P(StalledWorkerTest, OthersGoOnPastAnIndexRead) {
  deliver(first_, DeliveryKind::kRead, {read(key_of(1)), read(key_of(kStalled))}, 900);
  EXPECT_EQ(first_.answer(900).bytes, "old");
  expect_others_go_on();
}

TEST_P(StalledWorkerTest, OthersGoOnPastALongCommand) {
  const std::string text(2'000, 'x');
  const auto own = in_pieces(put(++writes_, key_of(1), text), 512);
  const auto value = decide(own);
  EXPECT_EQ(first_.answer(value, static_cast<std::uint32_t>(own.size() - 1)), kv::kDone);
  decide(in_pieces(put(++writes_, key_of(kStalled), text), 512));
  expect_others_go_on();
}

TEST_P(StalledWorkerTest, OthersGoOnPastATransactionInOneClass) {
  const auto twice = [this](std::uint32_t worker) {
    const Bytes append = kv_body(kv::KvOp::kAppend, key_of(worker), "!");
    return write(atomic_body({{kKv, append}, {kKv, append}}), kSystemService);
  };
  const auto value = decide({twice(kStalled), twice(2)});
  EXPECT_EQ(first_.answer(value, 1).status, CommandStatus::kOk);
  expect_others_go_on();
}

TEST_P(StalledWorkerTest, OthersGoOnPastAReadOfSeveralKeys) {
  const auto value = decide({read_many(0, kStalled), read_many(0, 2), read_many(1, 2)});
  EXPECT_TRUE(first_.has_answer(value, 2));
  expect_others_go_on();
  release();
  EXPECT_EQ(first_.answer(value, 0), first_.answer(value, 2)) << "all as of their place";
  EXPECT_EQ(first_.answer(value, 1), first_.answer(value, 2));
  EXPECT_EQ(first_.count(WorkerCounter::kMeetings), 0u);
}

TEST_P(StalledWorkerTest, OthersGoOnPastARenameAmongThem) {
  EXPECT_EQ(answer_to(rename(0, 2)), kv::kDone);
  expect_others_go_on();
}

TEST_P(StalledWorkerTest, OnlyTheOwnersOfItsKeysWaitAtARename) {
  const auto value = decide({rename(1, kStalled)});
  EXPECT_EQ(workers_that_go_on(), (std::set<std::uint32_t>{0, 2}));
  EXPECT_FALSE(first_.has_answer(value));
  release();
  EXPECT_EQ(first_.answer(value), kv::kDone);
}

TEST_P(StalledWorkerTest, NoValueCountsAsExecutedBeforeAllWorkersHavePassedIt) {
  const Instance before = first_.engine().executed();
  expect_others_go_on();
  EXPECT_EQ(first_.engine().executed(), before);
}

}  // namespace
}  // namespace annulus::statemachine
