// Replicas that begin with all four partitions, and drop some.
#include "statemachine/execution/sequencer/division.h"

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class DivisionTest : public EachSetupFixture {
 protected:
  static constexpr std::int64_t kKeys = 60;
  static constexpr consensus::PartitionMask kLower{0b0011};
  static constexpr consensus::PartitionMask kUpper{0b1100};

  DivisionTest() : EachSetupFixture({.partitions = 4}) {
    for (std::uint64_t i = 1; i <= kKeys; ++i) {
      decide({put(i, "key" + std::to_string(i), std::string(i * 500, 'v'))});
    }
  }
  static void assign(Replica& replica, std::uint64_t own, std::uint16_t borders = 0) {
    replica.exchange.partitions().assign({consensus::PartitionMask{own}, borders});
  }
  static TestCommand division(std::uint16_t borders) {
    const DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide), {}, borders};
    return {0, 1, system_body(body), kSystemService};
  }
  void divide_in_halves() {
    assign(first_, 0b0011);
    assign(second_, 0b1100);
    decide({division(0b0100)});
  }
  /// The first replica is to take the second one's half.
  void begin_merge(const consensus::GroupMerge& heard) {
    divide_in_halves();
    first_.exchange.partitions().assign({kLower, 0b0100, heard});
    second_.exchange.partitions().assign({kUpper, 0b0100, heard});
    const DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide),
                           {0, consensus::pack_run(kUpper), consensus::pack_run(kLower), 1},
                           0b0100};
    decide({{0, 1, system_body(body), kSystemService}});
  }
  static std::uint64_t held(const Replica& replica) {
    return replica.count(WorkerCounter::kPartitionsHeld);
  }
};
INSTANTIATE_FOR_EACH_SETUP(DivisionTest);

TEST_P(DivisionTest, EachKeyAndItsWeightStayOnOneSide) {
  const std::uint64_t weight = first_.kv().weight();
  divide_in_halves();
  EXPECT_EQ(first_.kv().weight() + second_.kv().weight(), weight);
  for (int i = 1; i <= kKeys; ++i) {
    const auto value = decide({read("key" + std::to_string(i))}, kAnyReplica);
    const std::set statuses{first_.answer(value).status, second_.answer(value).status};
    EXPECT_EQ(statuses, (std::set{CommandStatus::kOk, CommandStatus::kOtherPartition}));
  }
  for (Replica* replica : {&first_, &second_}) {
    EXPECT_EQ(replica->hashes().kept, replica->hashes().recomputed);
  }
}

TEST_P(DivisionTest, IsProposedOnceMembersHaveABorderWithinWhatIsHeld) {
  assign(first_, 0b1111, 0b10001);
  first_.poll();
  EXPECT_EQ(first_.proposals.size(), 0u);
  assign(first_, 0b0011, 0b10101);
  first_.poll();
  EXPECT_EQ(first_.proposals.size(), 1u);
}

TEST_P(DivisionTest, WaitsUntilTheReplicaKnowsItsSide) {
  assign(first_, 0b1111);
  decide({division(0b0100)});
  EXPECT_EQ(raw(first_.engine().executed()), instance_ - 1);
  assign(first_, 0b1000);  // there was another move since
  first_.poll();
  EXPECT_EQ(held(first_), 0b1100u);
  decide({division(0b1100)});
  EXPECT_EQ(held(first_), 0b1000u);
}

TEST_P(DivisionTest, IsNotForClientsToAskFor) {
  TestCommand command = division(0b0100);
  command.session = session_;
  const Answer answer = first_.answer(decide({command}));
  EXPECT_EQ(answer.status, CommandStatus::kMalformed);
  EXPECT_EQ(held(first_), 0b1111u);
}

TEST_P(DivisionTest, ARepeatedAnswerIsForWhatWasHeldThen) {
  decide({increment(kKeys + 1, "count")});
  divide_in_halves();
  decide({increment(kKeys + 1, "count")});
  EXPECT_EQ(raw(first_.answered_for), 0b1111u);
  decide({increment(kKeys + 2, "count")});
  EXPECT_EQ(raw(first_.answered_for), 0b0011u);
}

// A recovering replica chooses among its peers' roots by what their directories say.
TEST_P(DivisionTest, ACopySaysWhichSideItHoldsAndRestoresThatSide) {
  divide_in_halves();
  first_.ask_for_copy(instance_);
  EXPECT_EQ(raw(EngineState::partitions_in(first_.take_copy().value().root.directory)), 0b0011u);
  Replica third(2, options_);
  assign(third, 0b1100);
  EXPECT_TRUE(third.take_state_of(second_));
  third.poll();
  EXPECT_EQ(held(third), 0b1100u);
  EXPECT_EQ(third.hashes().recomputed, second_.hashes().recomputed);
}

TEST_P(DivisionTest, AServiceThatCannotBeDividedStaysWithTheFirstPartition) {
  divide_in_halves();
  const auto value = decide({{session_, kKeys + 1, to_bytes("entry"), kJournal}}, kAnyReplica);
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kOk);
  EXPECT_EQ(second_.answer(value).status, CommandStatus::kOtherPartition);
}

TEST_P(DivisionTest, AtAMergeTheGiverStopsAndTheTakerAsksForItsRoot) {
  begin_merge({1, kUpper, kLower});
  EXPECT_EQ(first_.storage().need, StorageLink::Need::kGiversRoot);
  EXPECT_EQ(raw(first_.storage().merged_at), instance_);
  const std::uint64_t frozen = second_.hashes().recomputed;
  const auto value = decide({increment(kKeys + 1, "count")}, kAnyReplica);
  deliver(second_, DeliveryKind::kRead, {read("key1")}, value + 1);
  EXPECT_EQ(second_.hashes().recomputed, frozen);
  EXPECT_FALSE(first_.has_answer(value) || second_.has_answer(value) ||
               second_.has_answer(value + 1));
}

TEST_P(DivisionTest, AMergeThatAlsoDividesDoesNotNarrowWhatFollowsIt) {
  const consensus::GroupMerge merge{1, kUpper, kLower};
  first_.exchange.partitions().assign({kLower, 0b0100, merge});
  second_.exchange.partitions().assign({kUpper, 0b0100, merge});
  const DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide),
                         {0, consensus::pack_run(kUpper), consensus::pack_run(kLower), 1},
                         0b0100};
  decide({{0, 1, system_body(body), kSystemService}});
  EXPECT_EQ(first_.storage().need, StorageLink::Need::kGiversRoot);
  EXPECT_LT(raw(first_.exchange.partitions().held().since), instance_);
}

TEST_P(DivisionTest, AMergeThatIsFinishedCannotBeReplayed) {
  begin_merge({1});
  EXPECT_EQ(first_.storage().need, StorageLink::Need::kLaterRoot);
  EXPECT_EQ(second_.storage().need, StorageLink::Need::kLaterRoot);
}

TEST_P(DivisionTest, ADivisionAfterAMergeWaitsForNewsOfThatMergesEnd) {
  first_.engine().state().engine.merges = 1;
  first_.exchange.partitions().assign({kLower, 0b0100, {1, kUpper, kLower}});
  const DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide), {.number = 1}, 0b0100};
  decide({{0, 1, system_body(body), kSystemService}});
  EXPECT_EQ(held(first_), 0b1111u);
  first_.exchange.partitions().assign({kUpper, 0b0100, {1}});
  first_.poll();
  EXPECT_EQ(held(first_), 0b1100u);
}

TEST_P(DivisionTest, ADivisionThatWasDelayedBeyondAMergeIsIgnored) {
  first_.engine().state().engine.merges = 1;
  divide_in_halves();
  EXPECT_EQ(held(first_), 0b1111u);
  EXPECT_EQ(held(second_), 0b1100u);
}

}  // namespace
}  // namespace annulus::statemachine
