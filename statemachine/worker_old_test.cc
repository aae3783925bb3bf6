// A replica that knows by its order log what was executed after its state was written, and executes
// new commands before it has all of that once more.
#include <gtest/gtest.h>

#include <random>

#include "statemachine/put_off.h"
#include "tests/support/on_demand_fixture.h"

namespace annulus::statemachine {
namespace {

/// As a disk has it: records stay when the replica is gone.
struct KeptOrder {
  std::vector<Bytes> records;
  bool stopped = true;
};

class HeldOrder final : public OrderLog {
 public:
  HeldOrder(KeptOrder& kept, Instance held) : kept_(kept), held_(raw(held)) {}
  std::span<const std::byte> next() override {
    while (next_ < kept_.records.size()) {
      const Bytes& record = kept_.records[next_++];
      if (reinterpret_cast<const OrderRecord*>(record.data())->instance > held_) return record;
    }
    return {};
  }
  void begin(Instance /*executed*/, bool anew) override {
    if (anew || kept_.stopped) kept_.records.clear();
    kept_.stopped = false;
  }
  void append(std::span<const std::byte> record) override {
    if (!kept_.stopped) kept_.records.emplace_back(record.begin(), record.end());
  }
  void stop() override { kept_.stopped = true; }
  Nanos poll(Nanos) override { return kNever; }

 private:
  KeptOrder& kept_;
  const std::uint64_t held_;
  std::size_t next_ = 0;
};

class WorkerOldTest : public WorkerOnDemandTest {
 protected:
  explicit WorkerOldTest(const ReplicaOptions& options = {}) : WorkerOnDemandTest(options) {
    first_.worker().keep_order(std::make_unique<HeldOrder>(kept_, first_.worker().executed()),
                               *find_recovery_mode("classic"));
  }
  void recall() override {
    kept_.records.resize(kept_.records.size() - std::min(lost_, kept_.records.size()));
    old_ = kept_;
    started_.worker().keep_order(std::make_unique<HeldOrder>(old_, started_.worker().executed()),
                                 *mode_);
  }
  /// The network stage fetches what is wanted, as long as the test lets it.
  void serve() override {
    consensus::Relearning& relearning = started_.exchange_.relearning();
    consensus::WantedValue wanted;
    while (served_ != 0 && relearning.wanted.pop(wanted)) {
      --served_;
      const Bytes& bytes = decided_[raw(wanted.instance) - 1];
      ASSERT_EQ(dataplane::hash_bytes(bytes), wanted.content_hash);
      dataplane::Slice slice = values_.allocate();
      std::copy(bytes.begin(), bytes.end(), slice.mutable_data());
      slice.truncate(static_cast<std::uint32_t>(bytes.size()));
      const consensus::Value value{id(raw(wanted.instance)), wanted.content_hash,
                                   consensus::kAllPartitions,
                                   static_cast<std::uint32_t>(bytes.size())};
      fetched_.push_back(raw(wanted.instance));
      ASSERT_TRUE(
          relearning.values.push({DeliveryKind::kDecided, wanted.instance, value, slice, 0}));
    }
  }
  void give_some() override {
    release(5);
    serve_old(5);
  }
  void serve_old(std::uint64_t values) {
    served_ = values;
    turns(2'000);
  }
  std::uint64_t old_left() { return started_.count(WorkerCounter::kOldCommands); }
  void expect_end() {
    released_ = kAll;
    serve_old(kAll);
    turns(10'000);
    EXPECT_EQ(old_left(), 0u);
    EXPECT_EQ(started_.exchange_.standing(), Standing::kWhole);
    expect_state_of_the_others();
  }

  KeptOrder kept_;
  KeptOrder old_;         // of the replica that starts
  std::size_t lost_ = 0;  // records at the end that did not get to the disk
  std::uint64_t served_ = 0;
  std::vector<std::uint64_t> fetched_;
  dataplane::BufferPool values_{64, 65'536};
};

TEST_F(WorkerOldTest, NewCommandIsExecutedBeforeOldOnesThatTouchOtherKeys) {
  fill(50);
  ASSERT_TRUE(save());
  for (int i = 0; i < 40; ++i) decide({put(++last_, "key" + std::to_string(i), "newer")});
  start_saved();
  release(kAll);
  EXPECT_EQ(old_left(), 40u);
  const auto apart = order({read("key45")});
  const auto write = order({put(++last_, "key46", "newest")});
  expect_answered(apart);
  expect_answered(write);
  EXPECT_EQ(old_left(), 40u);
  expect_end();
}

TEST_F(WorkerOldTest, NewCommandPullsForwardJustTheOldOnesOnItsKeyInTheirOrder) {
  fill(50);
  ASSERT_TRUE(save());
  for (int i = 0; i < 200; ++i) {
    decide({{session_, ++last_, kv_body(kv::KvOp::kAppend, "key" + std::to_string(i % 40), "+"),
             kKv, 0, last_ > 30 ? last_ - 30 : 1}});
  }
  start_saved();
  release(kAll);
  const auto value = order({read("key39")});
  EXPECT_FALSE(started_.answers.contains({value, 0}));
  serve_old(20);  // some are on their way already, and it has five
  expect_answered(value);
  EXPECT_EQ((started_.answers[{value, 0}].bytes), "old+++++");
  EXPECT_GT(old_left(), 100u);
  expect_end();
}

TEST_F(WorkerOldTest, WhatCannotBeExecutedBeforeItsTurnIsNotFetchedBeforeIt) {
  fill(50);
  ASSERT_TRUE(save());
  for (int i = 0; i < 60; ++i) decide({put(++last_, "key1", std::to_string(i))});
  decide({many(kv::KvOp::kPutMany, {"key1", "a", "key2", "b"}, ++last_)});
  start_saved();
  release(kAll);
  const auto both = order({many(kv::KvOp::kReadMany, {"key2", "key3"}, last_ + 1)});
  serve_old(kAll);
  expect_answered(both);
  EXPECT_EQ(fetched_.size(), 61u);
  expect_end();
}

TEST_F(WorkerOldTest, WithoutPullingANewCommandWaitsUntilItsOldOnesHadTheirTurn) {
  mode_ = find_recovery_mode("ondemand");
  fill(50);
  ASSERT_TRUE(save());
  for (int i = 0; i < 100; ++i) {
    decide({put(++last_, "key" + std::to_string(i % 50), std::to_string(i))});
  }
  start_saved();
  release(kAll);
  const auto value = order({read("key49")});
  serve_old(99);
  EXPECT_FALSE(started_.answers.contains({value, 0}));
  serve_old(1);
  expect_answered(value);
  expect_end();
  EXPECT_TRUE(std::ranges::is_sorted(fetched_));
}

TEST_F(WorkerOldTest, WhatWaitsForOldOnesOnItsKeyHoldsUpNoOtherKeyAndKeepsItsOrder) {
  mode_ = find_recovery_mode("ondemand");
  fill(10);
  ASSERT_TRUE(save());
  decide({increment(++last_, "n")});
  start_saved();
  const auto second = order({increment(++last_, "n")});
  release(kAll);
  const auto third = order({increment(++last_, "n")});
  for (int i = 0; i < 100; ++i) {  // some are of its class
    std::vector<TestCommand> reads;
    for (int k = 0; k < 20; ++k) reads.push_back(read("other" + std::to_string(20 * i + k)));
    const auto value = order(reads);
    for (std::uint16_t k = 0; k < 20; ++k) ASSERT_TRUE(started_.answers.contains({value, k}));
  }
  EXPECT_FALSE(started_.answers.contains({second, 0}));
  expect_end();
  expect_answered(second);
  expect_answered(third);
}

TEST_F(WorkerOldTest, BlindWriteIsAnsweredBeforeItsClassAndOldCommandsAndExecutedAfterThem) {
  fill(10);
  ASSERT_TRUE(save());
  decide({put(++last_, "key1", "newer")});
  start_saved();
  const TestCommand blind = put(++last_, "key1", "newest");
  expect_answered(order({blind}));
  expect_answered(order({blind}));
  expect_answered(order({timed("key2", 1'000, 50)}));
  const auto behind = order({read("key1")});
  release(kAll);
  EXPECT_FALSE(started_.answers.contains({behind, 0}));
  expect_end();
  EXPECT_EQ((started_.answers[{behind, 0}].bytes), "newest");
}

TEST_F(WorkerOldTest, WriteWhoseAnswerDependsOnTheStateIsNotBlind) {
  fill(10);
  start();
  std::vector<std::uint64_t> values;
  for (const std::uint8_t flag : {kv::kNotExists, kv::kExists, kv::kReturnOld}) {
    TestCommand command = put(++last_, "key1", "new");
    reinterpret_cast<kv::KvHead*>(command.body.data())->flags = flag;
    values.push_back(order({command}));
    EXPECT_FALSE(started_.answers.contains({values.back(), 0}));
  }
  expect_end();
  for (const std::uint64_t value : values) expect_answered(value);
}

class WorkerOldNarrowTest : public WorkerOldTest {
 protected:
  WorkerOldNarrowTest() : WorkerOldTest({.limit_bytes = 30'000, .put_off_bytes = 40'000}) {
    fill(10);
    start();
  }
  void expect_waits(std::size_t value_bytes) {
    const auto value = order({put(++last_, "key1", std::string(value_bytes, 'v'))});
    EXPECT_FALSE(started_.answers.contains({value, 0}));
    expect_end();
    expect_answered(value);
  }
};

TEST_F(WorkerOldNarrowTest, BlindWriteThatMayLackRoomWaits) {
  expect_answered(order({put(++last_, "key2", std::string(8'000, 'v'))}));
  expect_waits(25'000);
}

TEST_F(WorkerOldNarrowTest, BlindWriteWaitsWhileMuchDoes) {
  expect_answered(order({put(++last_, "key2", std::string(11'000, 'v'))}));
  expect_waits(1);
}

TEST(PutOffQueueTest, EarlierOnesGoBeforeWhatIsLeft) {
  const CommandHeader header{};
  const Bytes body(1'000);
  const auto queue_of = [&](std::uint16_t from, std::uint16_t below) {
    PutOffQueue queue;
    for (auto i = from; i < below; ++i) queue.push({.index = i, .command = {&header, body}});
    return queue;
  };
  for (std::uint16_t gone = 0; gone <= 12; ++gone) {
    PutOffQueue queue = queue_of(0, 12);
    queue.pop(gone);
    queue.prepend(queue_of(0, gone));
    for (std::uint16_t i = 0; i < 12; ++i, queue.pop(1)) {
      const PutOff* first = nullptr;
      ASSERT_EQ(queue.front({&first, 1}), 1u);
      EXPECT_EQ(first->index, i);
    }
    EXPECT_TRUE(queue.empty());
  }
}

TEST_F(WorkerOldTest, SpeedyExecutesNothingNewBeforeAllOfTheStateIsHere) {
  mode_ = find_recovery_mode("speedy");
  fill(50);
  ASSERT_TRUE(save());
  decide({put(++last_, "key1", "newer")});
  start_saved();
  const auto value = order({read("key45")});
  release(20);
  EXPECT_FALSE(started_.answers.contains({value, 0}));
  release(kAll);
  expect_answered(value);
  EXPECT_EQ(old_left(), 1u);
  expect_end();
}

TEST_F(WorkerOldTest, RepeatedOldCommandIsExecutedOnceAndAnsweredWhenItWas) {
  fill(10);
  ASSERT_TRUE(save());
  const TestCommand once = increment(++last_, "n");
  const auto before = decide({once});
  start_saved();
  release(kAll);
  const auto again = order({once});
  EXPECT_FALSE(started_.answers.contains({again, 0}));
  serve_old(kAll);
  ASSERT_TRUE(started_.answers.contains({again, 0}));
  EXPECT_EQ((started_.answers[{again, 0}]), (first_.answers[{before, 0}]));
  expect_end();
}

TEST_F(WorkerOldTest, CommandThatConcernsAllKeysWaitsForAllThatIsOld) {
  fill(20);
  ASSERT_TRUE(save());
  decide({put(++last_, "new", "1")});
  start_saved();
  release(kAll);
  const auto count = order({{session_, last_ + 1, kv_body(kv::KvOp::kCount, ""), kKv, kReadOnly}});
  EXPECT_FALSE(started_.answers.contains({count, 0}));
  serve_old(kAll);
  expect_answered(count);
  expect_end();
}

TEST_F(WorkerOldTest, WhatTheOrderLogCannotSayIsLearnedInTurnAndAllBehindIt) {
  fill(20);
  ASSERT_TRUE(save());
  decide({put(++last_, "key1", "newer")});
  decide({{session_, ++last_, kv_body(kv::KvOp::kClear, "")}});
  decide({put(++last_, "key2", "newest")});
  const std::uint64_t known = instance_ - 2;
  start_saved();
  EXPECT_EQ(raw(started_.exchange_.relearning().through), known);
  expect_end();
}

TEST_F(WorkerOldTest, LostOldValuesHaveAnotherReplicasStateFetched) {
  fill(20);
  ASSERT_TRUE(save());
  decide({put(++last_, "key1", "newer")});
  start_saved();
  release(kAll);
  started_.exchange_.relearning().lost = true;
  testing::internal::CaptureStderr();
  turns(10);
  EXPECT_NE(testing::internal::GetCapturedStderr().find("another replica"), std::string::npos);
  EXPECT_EQ(started_.exchange_.standing(), Standing::kDamaged);
}

struct OldSeed {
  int seed;
  const char* mode;
};

/// By seed: what is executed when, and what of the order log got to the disk.
class WorkerOldRandomTest : public WorkerOldTest, public testing::WithParamInterface<OldSeed> {
 protected:
  WorkerOldRandomTest()
      : WorkerOldTest({.limit_bytes = GetParam().seed % 4 == 3 ? 30'000u : 64u << 20}) {}
};

TEST_P(WorkerOldRandomTest, ComesToTheSameEndInWhateverOrderOldAndNewAreExecuted) {
  mode_ = find_recovery_mode(GetParam().mode);
  std::mt19937_64 random(static_cast<std::uint64_t>(GetParam().seed));
  const bool clocks = GetParam().seed % 2 == 0;
  const auto key = [&] { return "key" + std::to_string(random() % 70); };
  TestCommand written = put(++last_, "key1", "first");
  const auto command = [&]() -> TestCommand {
    const auto now = static_cast<std::int64_t>(1'000 + last_);
    switch (random() % 16) {
      case 0:
        return many(kv::KvOp::kPutMany, {key(), "1", key(), "2", key(), "3"}, ++last_);
      case 1:
        return many(kv::KvOp::kRemoveMany, {key(), key()}, ++last_);
      case 2:
        return many(kv::KvOp::kReadMany, {key(), key()}, last_ + 1);
      case 3:
        return {session_, ++last_, kv_body(kv::KvOp::kRemove, key())};
      case 4:
        return read(key());
      case 5:
        return written;
      case 6:
        return time(now);
      case 7:
        if (!clocks) return read(key());
        return timed(key(), now, static_cast<std::int64_t>(1 + random() % 100));
      case 8:
      case 9:
        return written = put(++last_, key(), std::string(random() % 600, 'b'));
      default:
        return written = {session_, ++last_, kv_body(kv::KvOp::kAppend, key(), "more")};
    }
  };
  const auto some = [&] {
    std::vector<TestCommand> commands(random() % 8);
    for (TestCommand& each : commands) {
      each = command();
      each.acked_below = last_ > 30 ? last_ - 30 : 1;
    }
    return commands;
  };
  fill(60);
  ASSERT_TRUE(save([&] {
    if (random() % 4 == 0) decide(some());
  }));
  for (int i = 0; i < 60; ++i) decide(some());
  lost_ = random() % 3 == 0 ? random() % 80 : random() % 4;
  start_saved();
  std::vector<std::uint64_t> asked;
  for (int i = 0; i < 60; ++i) {
    const TestCommand question = read(key());
    asked.push_back(order({question}));
    order(some());
    if (random() % 3 == 0) release(random() % 30);
    if (random() % 3 == 0) serve_old(random() % 12);
    while (started_.deliveries_.size() > 30) give_some();
  }
  released_ = kAll;
  serve_old(kAll);
  turns(10'000);
  for (const std::uint64_t value : asked) expect_answered(value);
  expect_end();
}

std::vector<OldSeed> old_seeds() {
  std::vector<OldSeed> seeds;
  for (const char* mode : {"ranges", "ondemand", "speedy"}) {
    for (int seed = 0; seed < 16; ++seed) seeds.push_back({seed, mode});
  }
  return seeds;
}

INSTANTIATE_TEST_SUITE_P(Seeds, WorkerOldRandomTest, testing::ValuesIn(old_seeds()));

class WorkerOldNearLimitTest : public WorkerOldTest {
 protected:
  WorkerOldNearLimitTest() : WorkerOldTest({.limit_bytes = 20'000}) {}
};

TEST_F(WorkerOldNearLimitTest, WhatEndsMakesRoomForOldCommandsAfterItsTimeAndNotBefore) {
  const std::string most(12'000, 'v');
  decide({time(1'000), timed("brief", 1'000, 50)});
  decide({{session_, ++last_, kv_body(kv::KvOp::kAppend, "brief", most)}});
  ASSERT_TRUE(save());
  const std::uint64_t before = decide({put(++last_, "before", most)});
  decide({time(2'000)});
  const std::uint64_t after = decide({put(++last_, "after", most)});
  ASSERT_EQ((first_.answers[{before, 0}].status), CommandStatus::kNoSpace);
  ASSERT_EQ((first_.answers[{after, 0}].status), CommandStatus::kOk);
  start_saved();
  release(kAll);
  expect_end();
}

}  // namespace
}  // namespace annulus::statemachine
