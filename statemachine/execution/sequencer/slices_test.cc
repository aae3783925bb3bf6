// Two replicas of a cluster with one partition, which are split into a group each.
#include "statemachine/batch/stream_mask.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/conditional_group.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class SlicesTest : public EachSetupFixture {
 protected:
  SlicesTest() : EachSetupFixture({.hash_tags = true, .has_slices = true}) {}

  void split_at_level(std::uint16_t level) {
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push_upgrade(consensus::Versions::at_level(level), instance_);
    }
    first_.exchange.partitions().assign({consensus::PartitionMask{0x00ff}, 0});
    second_.exchange.partitions().assign({consensus::PartitionMask{0xff00}, 0});
    const DivideState division{static_cast<std::uint8_t>(SystemCommand::kDivide), {}, 0x100};
    decide({{0, 1, system_body(division), kSystemService}});
  }

  /// Decides a batch that names both replicas as its repliers. With `named`, the index gives these
  /// partitions for the first command in place of its class.
  std::uint64_t stream(const std::vector<TestCommand>& commands, std::uint16_t named = 0) {
    Bytes bytes = batch(commands, sequence_ + 1);
    first_.pushed_mask = second_.pushed_mask = stream_mask(consensus::kAllSlices, 0b10);
    reinterpret_cast<BatchHeader*>(bytes.data())->mask = raw(first_.pushed_mask);
    if (indexed_) {  // A key without braces has the same class with hash tags.
      auto& footer = *reinterpret_cast<IndexFooter*>(&bytes[bytes.size() - sizeof(IndexFooter)]);
      footer.undeclared = static_cast<std::uint16_t>(footer.undeclared | IndexFooter::kHashTags);
      if (BatchIndex index; named != 0 && find_index(bytes, index)) {
        reinterpret_cast<IndexEntry*>(&bytes[index.commands_end])->key_class =
            raw(undeclared_in(named));
        footer.undeclared = static_cast<std::uint16_t>(footer.undeclared + 1);
      }
    }
    const std::uint64_t value = decide_bytes(bytes);
    first_.pushed_mask = second_.pushed_mask = consensus::kAllPartitions;
    return value;
  }

  const std::string lower_ = key_in_class(127);
  const std::string upper_ = key_in_class(128);
};
INSTANTIATE_FOR_EACH_SETUP(SlicesTest);

TEST_P(SlicesTest, NothingIsSplitBelowItsLevel) {
  decide({put(1, upper_, "kept")});
  split_at_level(first_level_with(&Rules::can_grow) - 1);
  EXPECT_EQ(first_.count(WorkerCounter::kPartitionsHeld), 0U);
  EXPECT_EQ(value_of(upper_), "kept");
}

TEST_P(SlicesTest, EachGroupAnswersOnlyItsOwnCommandsOfASession) {
  split_at_level(first_level_with(&Rules::can_grow));
  const std::uint64_t value =
      stream({increment(1, lower_), increment(2, upper_), increment(3, lower_)});
  for (const std::uint32_t command : {0U, 1U, 2U}) {
    EXPECT_EQ(first_.answers.contains({value, command}), command != 1);
    EXPECT_EQ(second_.answers.contains({value, command}), command == 1);
  }
  stream({increment(2, upper_)});
  EXPECT_EQ(first_.answer(stream({read(lower_)})).bytes, "2");
  EXPECT_EQ(second_.answer(stream({read(upper_)})).bytes, "1");
}

TEST_P(SlicesTest, ARestartedReplicaAnswersTheCarriedReadsOfTheStoreThatItReplays) {
  session_ = open(64, 64, true);
  split_at_level(first_level_with(&Rules::can_grow));
  first_.pushed_mask = stream_mask(consensus::kAllSlices, 0b10);
  const auto replay = [this](std::uint64_t write, TestCommand carried) {
    carried.sequence = write + 1;
    carried.acked_below = carried.sequence - kAtPosition;
    Bytes bytes = plain_batch({increment(write, lower_), carried}, ++sequence_);
    reinterpret_cast<BatchHeader*>(bytes.data())->mask = raw(first_.pushed_mask);
    first_.push(bytes, value_id(sequence_), ++instance_, DeliveryKind::kDecided, true);
    first_.poll();
    return sequence_;
  };
  EXPECT_EQ(first_.answer(replay(1, read(lower_)), 1).bytes, "1");
  const TestCommand of_other_service{session_, 0, to_bytes("?"), kJournal, kReadOnly};
  EXPECT_FALSE(first_.has_answer(replay(2, of_other_service), 0));
}

TEST_P(SlicesTest, AnUndeclaredCommandRunsInThePartitionsThatItsEntryNames) {
  stream({increment(1, upper_)}, 0x100);  // A client may know of a split before the replicas do.
  split_at_level(first_level_with(&Rules::can_grow));
  const std::uint64_t value = stream({increment(2, upper_)}, 0x100);
  EXPECT_FALSE(first_.answers.contains({value, 0}));
  EXPECT_EQ(second_.answer(stream({read(upper_)})).bytes, "2");
  if (!indexed_) return;
  EXPECT_EQ(first_.answer(stream({increment(3, upper_)}, 0x1)).status,
            CommandStatus::kOtherPartition);
  EXPECT_EQ(second_.answer(stream({read(upper_)})).bytes, "2");
}

TEST_P(SlicesTest, AnAnswerFromBeforeTheSplitStandsForAllSlices) {
  const Answer answer = answer_to(increment(1, upper_));
  split_at_level(first_level_with(&Rules::can_grow));
  EXPECT_EQ(second_.answer(stream({increment(1, upper_)})), answer);
  EXPECT_EQ(second_.answered_for, consensus::kAllSlices);
}

TEST_P(SlicesTest, AClientOfAnEarlierReleaseIsRefused) {
  split_at_level(first_level_with(&Rules::can_grow));
  EXPECT_EQ(status_of(increment(1, lower_)), CommandStatus::kOtherPartition);
  EXPECT_EQ(status_of(read(lower_)), CommandStatus::kOtherPartition);
  EXPECT_EQ(first_.answer(stream({read(lower_)})).status, CommandStatus::kNotFound);
}

TEST_P(SlicesTest, ADependentTransactionAcrossTheBorderChangesNothing) {
  split_at_level(first_level_with(&Rules::can_grow));
  Bytes body = atomic_body({{kKv, put(0, lower_, "v").body}, {kKv, put(0, upper_, "v").body}});
  make_conditional(*reinterpret_cast<AtomicHead*>(body.data()));
  const std::uint64_t value = stream({{session_, 1, body, kSystemService}});
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kOtherPartition);
  EXPECT_EQ(second_.answer(value).status, CommandStatus::kOtherPartition);
  EXPECT_EQ(first_.answer(stream({read(lower_)})).status, CommandStatus::kNotFound);
}

}  // namespace
}  // namespace annulus::statemachine
