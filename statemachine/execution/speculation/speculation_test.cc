// Batches that are executed before they are decided: what their clients get, and what is left of
// them if they are not.
#include "statemachine/execution/speculation/speculation.h"

#include "statemachine/batch/stream_reads.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

/// Only the first replica hears of proposed values. The parameter is the number of workers.
class SpeculationTest : public testing::WithParamInterface<std::uint32_t>, public EngineFixture {
 protected:
  static constexpr std::uint64_t kNeverDecided = 900;

  SpeculationTest()
      : EngineFixture({.workers = GetParam(), .speculate = Speculate::kEverything}, true) {
    decide({put(1, "k", "old")});
    first_.answers.clear();
  }

  /// Proposes the value `sequence` for the instance that is `ahead` of the last decided one.
  void propose(const std::vector<TestCommand>& commands, std::uint64_t sequence,
               std::uint64_t ahead = 1) {
    first_.push(batch(commands, sequence), value_id(sequence), instance_ + ahead,
                DeliveryKind::kProposed);
    first_.poll();
  }
  TestCommand append(std::uint64_t sequence, const std::string& text) const {
    return {session_, sequence, kv_body(kv::KvOp::kAppend, "k", text)};
  }
  /// Reads the service directly, which sees what is speculated.
  std::string stored(const std::string& key) {
    return ServiceHarness().run(first_.kv(), kv::key_body(kv::KvOp::kRead, key)).bytes;
  }
  std::uint64_t early() const { return first_.count(WorkerCounter::kEarly); }
  std::uint64_t used() const { return first_.count(WorkerCounter::kAnsweredEarly); }
  std::uint64_t undone() const { return first_.count(WorkerCounter::kRolledBack); }
};
INSTANTIATE_TEST_SUITE_P(Workers, SpeculationTest, testing::Values(1, 3));

TEST_P(SpeculationTest, NothingIsAnsweredBeforeItIsDecided) {
  std::vector<TestCommand> commands{read("k"), put(2, "k", "new"), read("k"), read("none")};
  commands[0].sequence = 2;  // that of the write after it
  propose(commands, sequence_ + 1);
  EXPECT_EQ(stored("k"), "new");
  EXPECT_TRUE(first_.answers.empty());
  EXPECT_EQ(raw(first_.engine().executed()), instance_);
  const auto value = decide(commands);
  EXPECT_EQ(first_.answer(value, 0).bytes, "old");
  EXPECT_EQ(first_.answer(value, 2).bytes, "new");
  EXPECT_EQ(first_.answer(value, 3), kv::kAbsent);
  EXPECT_EQ(early(), 4u);
  EXPECT_EQ(used(), 4u);
  expect_same_state();
}

TEST_P(SpeculationTest, BatchesBehindOneThatHoldsLongAnswersWaitForItsDecision) {
  decide({put(2, "k", std::string(60'000, 'v'))});
  const std::vector<TestCommand> long_batch(70, read("k"));
  propose(long_batch, sequence_ + 1);
  propose({append(3, "!")}, sequence_ + 2, 2);
  EXPECT_EQ(stored("k").size(), 60'000u);
  decide(long_batch);
  EXPECT_EQ(stored("k").size(), 60'001u);
  decide({append(3, "!")});
  expect_same_state();
}

TEST_P(SpeculationTest, ConfirmedWriteIsExecutedOnceAndItsAnswerIsCached) {
  propose({append(2, "!")}, sequence_ + 1);
  decide({append(2, "!")});
  EXPECT_EQ(answer_to(append(2, "!")).bytes, kv::integer(4));
  EXPECT_EQ(value_of("k"), "old!");
  EXPECT_EQ(used(), 1u);
}

TEST_P(SpeculationTest, ValueThatIsDecidedInAnotherInstanceIsExecutedAgain) {
  propose({append(2, "!")}, sequence_ + 1, 2);
  decide({append(2, "!")});
  EXPECT_EQ(value_of("k"), "old!");
  EXPECT_EQ(undone(), 1u);
}

TEST_P(SpeculationTest, WritesAreUndoneInReverseOrderIfAnotherValueIsDecided) {
  const TestCommand insert{session_, 4, to_bytes(btree::insert_body(7, "v")), kBtree};
  propose({append(2, "a"), append(3, "b"), insert}, kNeverDecided);
  propose({append(5, "c"), put(6, "other", "v")}, kNeverDecided + 1, 2);
  EXPECT_EQ(stored("k"), "oldabc");
  decide({append(2, "x")});
  EXPECT_EQ(value_of("k"), "oldx");
  EXPECT_EQ(undone(), 5u);
  EXPECT_EQ(first_.answers.size(), 2u);
  expect_same_state();
}

TEST_P(SpeculationTest, ReadSeesAWriteThatIsDecidedAheadOfIt) {
  propose({read("k")}, sequence_ + 2, 2);
  decide({put(2, "k", "new")});
  EXPECT_EQ(value_of("k"), "new");
  EXPECT_EQ(early(), 2u) << "before and after the write";
  EXPECT_EQ(used(), 1u);
}

TEST_P(SpeculationTest, CommandWithoutAnInverseWaitsForItsDecision) {
  const Bytes group = atomic_body({{kKv, append(3, "b").body}, {kJournal, to_bytes("entry")}});
  const std::vector<TestCommand> commands{
      append(2, "a"), {session_, 3, group, kSystemService}, append(4, "c")};
  propose(commands, sequence_ + 1);
  EXPECT_EQ(stored("k"), "olda");
  decide(commands);
  EXPECT_EQ(value_of("k"), "oldabc");
  expect_same_state();
}

TEST_P(SpeculationTest, ATransactionIsSpeculatedAndTakenBack) {
  const Bytes group = atomic_body({{kKv, append(2, "a").body}, {kKv, append(2, "b").body}});
  propose({{session_, 2, group, kSystemService}}, 900);
  EXPECT_EQ(stored("k"), "oldab");
  decide({append(2, "c")});
  EXPECT_EQ(value_of("k"), "oldc");
  expect_same_state();
}

TEST_P(SpeculationTest, IndexReadsAndQueriesSeeOnlyWhatIsDecided) {
  const auto earlier = decide({read("k")}, 1);
  const std::vector<TestCommand> commands{put(2, "k", "new")};
  const std::uint64_t value = sequence_ + 1;
  propose(commands, value);
  EXPECT_EQ(stored("k"), "new");
  deliver(first_, DeliveryKind::kRead, {read("k")}, 800);
  deliver(first_, DeliveryKind::kQuery, {read("k")}, earlier);
  deliver(first_, DeliveryKind::kQuery, commands, value);
  EXPECT_EQ(first_.answer(800).bytes, "old");
  EXPECT_EQ(first_.answer(earlier).bytes, "old");
  EXPECT_FALSE(first_.has_answer(value));
  decide(commands);
  EXPECT_EQ(first_.answer(value), kv::kDone);
  expect_same_state();
}

TEST_P(SpeculationTest, AReadOfOtherKeysPassesWritesThatAreSpeculatedOrWaiting) {
  decide({put(2, "other", "value")});
  const Bytes group = atomic_body({{kKv, append(4, "b").body}, {kJournal, to_bytes("entry")}});
  const std::vector<TestCommand> commands{append(3, "a"), {session_, 4, group, kSystemService}};
  propose(commands, sequence_ + 1);
  const TestCommand other{0, 0, kv_body(kv::KvOp::kRead, "other"), kKv, kReadOnly};
  deliver(first_, DeliveryKind::kRead, {other}, 800);
  EXPECT_EQ(first_.answer(800).bytes, "value");
  const TestCommand same{0, 0, kv_body(kv::KvOp::kRead, "k"), kKv, kReadOnly};
  deliver(first_, DeliveryKind::kRead, {same}, 801);
  EXPECT_EQ(first_.answer(801).bytes, "old");
  decide(commands);
  EXPECT_EQ(undone(), 1U) << "only for the second read";
  EXPECT_EQ(value_of("k"), "oldab");
  expect_same_state();
}

TEST_P(SpeculationTest, AReadDoesNotPassAWriteOfSeveralClasses) {
  // One worker owns both classes, so it executes the write before the decision.
  const std::string one = key_in_class(200);
  const std::string other = key_in_class(201);
  decide({put(2, other, "old")});
  propose({{session_, 3, kv_items(kv::KvOp::kPutMany, {one, "new", other, "new"})}}, kNeverDecided);
  ASSERT_EQ(stored(other), "new");
  deliver(first_, DeliveryKind::kRead, {{0, 0, read(other).body, kKv, kReadOnly}}, 800);
  EXPECT_EQ(first_.answer(800).bytes, "old");
}

TEST_P(SpeculationTest, AReadOfSeveralWorkersIsAnsweredWhileAWriteIsSpeculated) {
  const std::string low = key_in_class(1);
  const std::string high = key_in_class(255);
  decide({put(2, low, "low"), put(3, high, "high")});
  const TestCommand both{0, 0, kv_items(kv::KvOp::kReadMany, {low, high}), kKv, kReadOnly};
  const Answer decided = answer_to(both);
  ASSERT_EQ(decided.status, CommandStatus::kOk);
  propose({put(4, "k", "new")}, kNeverDecided);
  ASSERT_EQ(stored("k"), "new");
  deliver(first_, DeliveryKind::kRead, {both}, 800);
  EXPECT_EQ(first_.answer(800), decided);
}

TEST_P(SpeculationTest, AQueryDoesNotExecuteACarriedReadAgain) {
  TestCommand carried = read("k");
  carried.sequence = 3;
  carried.acked_below = carried.sequence - kAtPosition;
  const std::vector commands{append(2, "a"), carried};
  const std::uint64_t value = decide(commands);
  EXPECT_EQ(first_.answer(value, 1).bytes, "olda");
  first_.answers.clear();
  deliver(first_, DeliveryKind::kQuery, commands, value);
  EXPECT_TRUE(first_.has_answer(value, 0));
  EXPECT_FALSE(first_.has_answer(value, 1));
}

TEST_P(SpeculationTest, APositionedReadIsAnsweredOnlyAtTheFirstExecutionOfItsWrite) {
  constexpr std::uint64_t kValue = 700;
  TestCommand before = read("k");
  before.sequence = 3;
  before.acked_below = before.sequence - kAtPosition;
  const auto hand_over = [&] {
    first_.local_reads.connect({1, 9})->positioned.push(
        {{.id = value_id(kValue)},
         dataplane::copy_to_heap(batch({before, append(3, "b")}, kValue))});
  };
  const auto is_answered_when_decided = [&] {
    first_.answers.clear();
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push(batch({append(3, "b")}, kValue), value_id(kValue), instance_);
      replica->poll();
    }
    return first_.has_answer(kValue | kPositionedBit);
  };
  hand_over();
  EXPECT_FALSE(is_answered_when_decided()) << "the write is skipped";
  decide({append(2, "a")});
  propose({append(3, "b")}, kValue);
  EXPECT_FALSE(first_.has_answer(kValue | kPositionedBit));
  ASSERT_TRUE(is_answered_when_decided());
  EXPECT_EQ(first_.answer(kValue | kPositionedBit).bytes, "olda");
  hand_over();
  EXPECT_FALSE(is_answered_when_decided()) << "the write is repeated";
  expect_same_state();
}

TEST_P(SpeculationTest, HashesAreOfWhatIsDecided) {
  propose({put(2, "k", "new")}, kNeverDecided);
  EXPECT_EQ(stored("k"), "new");
  expect_same_state();
}

TEST_P(SpeculationTest, CopyHoldsOnlyWhatIsDecided) {
  decide({put(2, "large", std::string(40'000, 'x'))});
  propose({put(3, "k", "new")}, kNeverDecided);
  EXPECT_EQ(stored("k"), "new");
  first_.ask_for_copy(instance_);
  Replica third(0);
  ASSERT_TRUE(third.install_copy_of(first_));
  expect_same_state(second_, third);
  EXPECT_GE(undone(), 1u);
  expect_same_state();
}

TEST_P(SpeculationTest, ValueThatIsNeverDecidedIsUndoneAfterAWhile) {
  propose({put(2, "k", "new")}, kNeverDecided);
  first_.poll(50 * kMillisecond);
  EXPECT_EQ(stored("k"), "new");
  first_.poll(150 * kMillisecond);
  EXPECT_EQ(stored("k"), "old");
}

TEST_P(SpeculationTest, MoreProposedValuesThanWorkersHoldAreSpeculatedAsRoomAppears) {
  constexpr std::uint64_t kValues = 2 * kUndecidedBatchesMax;
  for (std::uint64_t i = 1; i <= kValues; ++i) {
    TestCommand command = increment(i + 1, "n");
    command.acked_below = i;
    propose({command}, sequence_ + i, i);
  }
  EXPECT_EQ(stored("n"), std::to_string(kUndecidedBatchesMax));
  for (std::uint64_t i = 1; i <= kValues; ++i) {
    TestCommand command = increment(i + 1, "n");
    command.acked_below = i;
    EXPECT_EQ(answer_to(command).bytes, kv::integer(static_cast<std::int64_t>(i)));
  }
  EXPECT_EQ(used(), kValues);
}

TEST_P(SpeculationTest, ItPausesWhileMostProposalsAreReplaced) {
  for (std::uint64_t i = 0; i < 60; ++i) {
    propose({put(2 + i, "k", "never")}, kNeverDecided + i);
    decide({put(2 + i, "k", "decided")});
  }
  EXPECT_LE(early(), 10u);
  EXPECT_FALSE(first_.engine().wants_proposed().load());
}

TEST_P(SpeculationTest, ItPausesWhileManyCommandsAreUndecided) {
  const std::vector<TestCommand> reads(200, read("k"));
  propose(reads, kNeverDecided);
  EXPECT_TRUE(first_.engine().wants_proposed().load());
  propose(reads, kNeverDecided + 1);
  EXPECT_FALSE(first_.engine().wants_proposed().load());
  decide({read("k")});
  EXPECT_EQ(early(), 200u);
}

TEST_P(SpeculationTest, ItPausesWhileTheReplicaIsNeverIdle) {
  const auto decide_without_rest = [this](int values) {
    for (int i = 0; i < values; ++i) {
      ++sequence_;
      first_.push(batch({read("k")}, sequence_), value_id(sequence_), ++instance_);
      first_.turn();
    }
    return first_.engine().wants_proposed().load();
  };
  EXPECT_TRUE(decide_without_rest(8));
  EXPECT_FALSE(decide_without_rest(16));
  first_.poll();
  EXPECT_TRUE(first_.engine().wants_proposed().load());
}

// Otherwise a replica that speculates would take the second batch by its index, and others not.
TEST_P(SpeculationTest, RunWhoseNumbersWrapAroundIsNotSpeculated) {
  constexpr std::uint64_t kLast = ~std::uint64_t{0};
  const Bytes keep_alive = system_body(SystemHead{4, {}});
  decide({{session_, kLast, keep_alive, kSystemService, 0, kLast}});
  TestCommand last = put(kLast, "a", "1");
  last.acked_below = kLast;
  Bytes wrapping = batch({last}, sequence_ + 1);
  EditableIndex(wrapping).runs[0] = {session_, kLast, 2, 0};
  const Bytes following = batch({put(1, "b", "2")}, sequence_ + 2);
  first_.push(wrapping, value_id(sequence_ + 1), instance_ + 1, DeliveryKind::kProposed);
  first_.push(following, value_id(sequence_ + 2), instance_ + 2, DeliveryKind::kProposed);
  first_.poll();
  decide_bytes(wrapping);
  decide_bytes(following);
  expect_same_state();
}

TEST(SpeculationOfReads, LeavesBatchesWithWritesAlone) {
  Replica replica(0, {.speculate = Speculate::kReads});
  std::uint64_t value = 0;
  const auto propose_and_decide = [&](const TestCommand& command) {
    const Bytes bytes = with_index(plain_batch({command}, ++value));
    for (const DeliveryKind kind : {DeliveryKind::kProposed, DeliveryKind::kDecided}) {
      replica.push(bytes, value_id(value), value, kind);
      replica.poll();
    }
    return replica.count(WorkerCounter::kEarly);
  };
  propose_and_decide({0, 1, open_body(8, 8, true), kSystemService});
  const std::uint64_t session = replica.sessions().records()[0].id;
  const TestCommand get{session, 1, kv_body(kv::KvOp::kRead, "k"), kKv, kReadOnly};
  EXPECT_EQ(propose_and_decide(get), 0u) << "no reads were expected";
  EXPECT_EQ(propose_and_decide(get), 1u);
  EXPECT_EQ(propose_and_decide({session, 1, kv_body(kv::KvOp::kPut, "k", "v")}), 1u);
}

/// Returns how many reads are speculated in the second cycle of a trial. Every value arrives at the
/// time 0, and the turn after its execution begins at `with` or `without`.
std::uint64_t speculated_in_second_cycle(Nanos with, Nanos without) {
  Replica replica(0, {.speculate = Speculate::kEverything, .speculates_by_trial = true});
  replica.push(plain_batch({{0, 1, open_body(8, 8, true), kSystemService}}, 1), value_id(1), 1);
  replica.poll();
  const std::uint64_t session = replica.sessions().records()[0].id;
  const TestCommand get{session, 1, kv_body(kv::KvOp::kRead, "k"), kKv, kReadOnly};
  constexpr std::uint64_t kCycle = SpeculationTrial::kCycleInstances;
  std::uint64_t speculated = 0;
  for (std::uint64_t value = 2; value < 2 * kCycle; ++value) {
    const Bytes bytes = with_index(plain_batch({get}, value));
    const std::uint64_t before = replica.count(WorkerCounter::kEarly);
    replica.push(bytes, value_id(value), value, DeliveryKind::kProposed);
    replica.poll();
    const bool is_speculated = replica.count(WorkerCounter::kEarly) != before;
    speculated += is_speculated && value >= kCycle ? 1 : 0;
    replica.push(bytes, value_id(value), value);
    replica.turn();
    replica.poll(is_speculated ? with : without);
  }
  return speculated;
}

TEST(SpeculationByTrial, GoesOnOnlyWhereItShortensTheResponseTime) {
  constexpr std::uint64_t kWindow = SpeculationTrial::kWindowInstances;
  EXPECT_EQ(speculated_in_second_cycle(80, 100), SpeculationTrial::kCycleInstances - kWindow);
  EXPECT_EQ(speculated_in_second_cycle(120, 100), kWindow);
}

class SpeculationOfPipelinedWrites : public EngineFixture {
 protected:
  SpeculationOfPipelinedWrites()
      : EngineFixture({.speculate = Speculate::kEverything, .speculates_by_trial = true}, true) {}

  std::vector<TestCommand> write_of(std::uint64_t instance) const {
    TestCommand command = increment(instance - 1, "n");
    command.acked_below = instance <= 32 ? 1 : instance - 32;
    return {command};
  }
};

TEST_F(SpeculationOfPipelinedWrites, TrialLeavesOutExactlyItsWindowAndCancelsNothing) {
  constexpr std::uint64_t kInFlight = 12;
  constexpr std::uint64_t kWindow = SpeculationTrial::kWindowInstances;
  std::uint64_t proposed = instance_;
  while (instance_ < 4 * kWindow) {
    while (proposed < instance_ + kInFlight) {
      ++proposed;
      first_.push(batch(write_of(proposed), proposed), value_id(proposed), proposed,
                  DeliveryKind::kProposed);
    }
    first_.poll();
    const std::uint64_t before = first_.count(WorkerCounter::kAnsweredEarly);
    decide(write_of(instance_ + 1));
    EXPECT_EQ(first_.count(WorkerCounter::kAnsweredEarly) != before, instance_ / kWindow != 1)
        << "instance " << instance_;
  }
  EXPECT_EQ(first_.count(WorkerCounter::kRolledBack), 0u);
  expect_same_state();
}

/// Many keys share one counter of changes, so a version depends on all of them.
TEST(VersionFootprint, CoversAllKeysThatShareItsCounter) {
  const Service& service = *test_routing()->by_id[kKv];
  Footprint of_version;
  Footprint of_value;
  service.footprint(kv_items(kv::KvOp::kVersions, {"k"}), of_version);
  service.footprint(kv_body(kv::KvOp::kRead, "k"), of_value);
  ASSERT_EQ(of_version.accesses().size(), 1u);
  const std::uint64_t hash = of_value.accesses()[0].first;
  EXPECT_EQ(of_version.accesses()[0].first, hash >> 49 << 49);
  EXPECT_EQ(of_version.accesses()[0].last, hash | ((std::uint64_t{1} << 49) - 1));
}

}  // namespace
}  // namespace annulus::statemachine
