// Replicas that begin with all four partitions, and let go of some.
#include "tests/support/tally_service.h"
#include "tests/support/worker_fixture.h"

namespace annulus::statemachine {
namespace {

class WorkerDivision : public WorkerFixture {
 protected:
  static constexpr std::int64_t kKeys = 60;

  WorkerDivision() : WorkerFixture({.partitions = 4}) {
    for (std::uint64_t i = 1; i <= kKeys; ++i) {
      decide({put(i, "key" + std::to_string(i), std::string(i * 500, 'v'))});
    }
  }
  static void assign(Replica& replica, std::uint64_t own, std::uint16_t borders = 0) {
    replica.exchange_.partitions().assign({consensus::PartitionMask{own}, borders});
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
  static std::uint64_t held(const Replica& replica) {
    return replica.count(WorkerCounter::kPartitionsHeld);
  }

  /// Whether `to` takes the state of `from`.
  bool give(Replica& from, Replica& to) {
    using Phase = consensus::StateExchange::Phase;
    from.exchange_.image() = {};
    from.exchange_.pass(Phase::kCopying);
    from.deliveries_.push({DeliveryKind::kCopyState, Instance{instance_}});
    from.poll();
    const consensus::StateImage image = to.exchange_.image() = from.exchange_.image();
    std::memcpy(to.exchange_.memory().data(), from.exchange_.memory().data(), image.bytes);
    to.exchange_.pass(Phase::kInstalling);
    to.deliveries_.push({DeliveryKind::kInstallState, image.instance});
    to.poll();
    return to.exchange_.phase() == Phase::kInstalled;
  }
};

TEST_F(WorkerDivision, EachKeyAndItsWeightStayOnOneSide) {
  const std::uint64_t weight = first_.kv_.weight();
  divide_in_halves();
  EXPECT_EQ(first_.kv_.weight() + second_.kv_.weight(), weight);
  for (int i = 1; i <= kKeys; ++i) {
    const auto value = decide({read("key" + std::to_string(i))}, kAnyReplica);
    const std::set statuses{first_.answers[{value, 0}].status, second_.answers[{value, 0}].status};
    EXPECT_EQ(statuses, (std::set{CommandStatus::kOk, CommandStatus::kOtherPartition}));
  }
  for (Replica* replica : {&first_, &second_}) {
    EXPECT_EQ(replica->hashes().kept, replica->hashes().recomputed);
  }
}

TEST_F(WorkerDivision, IsProposedOnceMembersHaveABorderWithinWhatIsHeld) {
  assign(first_, 0b1111, 0b10001);
  first_.poll();
  EXPECT_EQ(first_.proposals_.size(), 0u);
  assign(first_, 0b0011, 0b10101);
  first_.poll();
  EXPECT_EQ(first_.proposals_.size(), 1u);
  first_.proposals_.pop();
}

TEST_F(WorkerDivision, WaitsUntilTheReplicaKnowsItsSide) {
  assign(first_, 0b1111);
  decide({division(0b0100)});
  EXPECT_EQ(raw(first_.worker().executed()), instance_ - 1);
  assign(first_, 0b1000);  // there was another move since
  first_.poll();
  EXPECT_EQ(held(first_), 0b1100u);
  decide({division(0b1100)});
  EXPECT_EQ(held(first_), 0b1000u);
}

TEST_F(WorkerDivision, IsNotForClientsToAskFor) {
  TestCommand command = division(0b0100);
  command.session = session_;
  const Answer answer = first_.answers[{decide({command}), 0}];
  EXPECT_EQ(answer.status, CommandStatus::kMalformed);
  EXPECT_EQ(held(first_), 0b1111u);
}

TEST_F(WorkerDivision, ARepeatedAnswerIsForWhatWasHeldThen) {
  decide({increment(kKeys + 1, "count")});
  divide_in_halves();
  decide({increment(kKeys + 1, "count")});
  EXPECT_EQ(raw(first_.answered_for), 0b1111u);
  decide({increment(kKeys + 2, "count")});
  EXPECT_EQ(raw(first_.answered_for), 0b0011u);
}

TEST_F(WorkerDivision, AStateOfTheOtherSideIsRefused) {
  divide_in_halves();
  Replica third(2, ReplicaOptions{.partitions = 4});
  assign(third, 0b1100);
  EXPECT_FALSE(give(first_, third));
  EXPECT_TRUE(give(second_, third));
  third.poll();
  EXPECT_EQ(held(third), 0b1100u);
  EXPECT_EQ(third.hashes().recomputed, second_.hashes().recomputed);
}

TEST_F(WorkerDivision, AServiceThatCannotBeDividedStaysWithTheFirstPartition) {
  for (const std::uint64_t own : {0b0011, 0b1100}) {
    TallyService tally(TallyService::Fault::kNone);
    Replica third(0, ReplicaOptions{.second = &tally, .partitions = 4});
    assign(third, own);
    third.push(decided_[0], id(1), 1);
    third.push(batch({division(0b0100), {session_, 1, Bytes(8), 2}}, 2), id(2), 2);
    third.poll();
    EXPECT_EQ(third.answers.at({2, 1}).status == CommandStatus::kOtherPartition, own == 0b1100);
  }
}

}  // namespace
}  // namespace annulus::statemachine
