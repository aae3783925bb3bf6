// Replicas whose tag rules change, and clients that have not heard of it.
#include "statemachine/execution/sequencer/tag_rule_commands.h"

#include "statemachine/batch/stream_mask.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

using enum TagRuleAction;

class TagRuleCommandsTest : public EachSetupFixture {
 protected:
  TagRuleCommandsTest() : EachSetupFixture({.hash_tags = true, .has_slices = true}) {}

  void upgrade() {
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push_upgrade(consensus::Versions::at_level(first_level_with(&Rules::can_grow)),
                            instance_);
    }
  }
  TestCommand replace(std::uint64_t sequence, std::uint16_t version) const {
    const TagRuleCommand head{.action = TagRuleAction::kReplace, .number = version};
    Bytes body = system_body(head);
    append_bytes(body, rules_);
    return {session_, sequence, body, kSystemService};
  }
  /// Returns the first replica's last entry for the command.
  Answer answer_with_version(std::uint16_t version, const TestCommand& command) {
    Bytes bytes = batch({command}, sequence_ + 1);
    first_.pushed_mask = second_.pushed_mask = stream_mask(consensus::kAllSlices, 0, version);
    reinterpret_cast<BatchHeader*>(bytes.data())->mask = raw(first_.pushed_mask);
    return first_.answer(decide_bytes(bytes));
  }

  void divide() {
    first_.exchange.partitions().assign({consensus::PartitionMask{0x0001}, 0});
    second_.exchange.partitions().assign({consensus::PartitionMask{0xfffe}, 0});
    const DivideState division{static_cast<std::uint8_t>(SystemCommand::kDivide), {}, 0b10};
    decide({{0, 1, system_body(division), kSystemService}});
  }
  TestCommand step(TagRuleAction action, std::uint32_t offset = 0, std::uint32_t amount = 0,
                   std::span<const std::byte> payload = {}) {
    // The number is both the next version and a slice of the second replica.
    Bytes body = system_body(KeyMoveStep{{.action = action, .number = 1}, 77, offset, amount});
    body.insert(body.end(), payload.begin(), payload.end());
    return {tool_, ++steps_, body, kSystemService};
  }
  /// Returns the second replica's last entry for the command.
  Answer givers_answer(const TestCommand& command) {
    Bytes bytes = batch({command}, sequence_ + 1, kAnyReplica);
    first_.pushed_mask = second_.pushed_mask = stream_mask(consensus::kAllSlices, 0);
    reinterpret_cast<BatchHeader*>(bytes.data())->mask = raw(first_.pushed_mask);
    return second_.answer(decide_bytes(bytes));
  }
  /// Writes "q:a" in the second group, raises the fence, and returns what leaves that group.
  std::string begin_move() {
    upgrade();
    tool_ = open();
    divide();
    written_ = givers_answer(increment(1, "q:a"));
    EXPECT_EQ(givers_answer(step(kFence, 0, 1'000, rules_)).status, CommandStatus::kOk);
    const std::string summary = givers_answer(step(kSummarize)).bytes;
    CHECK(summary.size() == sizeof(KeyMoveSummary));
    const std::uint64_t bytes = reinterpret_cast<const KeyMoveSummary*>(summary.data())->bytes;
    return givers_answer(step(kRead, 0, static_cast<std::uint32_t>(bytes))).bytes;
  }
  CommandStatus finish_move(const std::string& keys) {
    givers_answer(step(kCarry, 0, 0, kv::as_bytes(keys)));
    return givers_answer(step(kCommit, static_cast<std::uint32_t>(keys.size()))).status;
  }

  std::uint64_t tool_ = 0;
  std::uint64_t steps_ = 0;
  Answer written_;
  const Bytes rules_ = kv::TagRules::make({{"q", {"q:*"}}})->encode();
};
INSTANTIATE_FOR_EACH_SETUP(TagRuleCommandsTest);

TEST_P(TagRuleCommandsTest, AChangeNeedsItsLevelTheNextVersionAndValidRules) {
  EXPECT_EQ(status_of(replace(1, 1)), CommandStatus::kMalformed);
  upgrade();
  EXPECT_EQ(status_of(replace(1, 2)), CommandStatus::kRefused);
  TestCommand truncated = replace(2, 1);
  truncated.body.pop_back();
  EXPECT_EQ(status_of(truncated), CommandStatus::kMalformed);
  EXPECT_EQ(status_of(replace(3, 1)), CommandStatus::kOk);
  EXPECT_EQ(status_of(replace(3, 1)), CommandStatus::kOk);
  EXPECT_EQ(status_of(replace(4, 1)), CommandStatus::kRefused);
}

TEST_P(TagRuleCommandsTest, ADuplicateFindsItsAnswerAfterItsKeyHasMoved) {
  upgrade();
  const Answer answer = answer_to(increment(1, "q:a"));
  decide({replace(2, 1), increment(3, "q:a")});
  EXPECT_EQ(answer_to(increment(1, "q:a")), answer);
  EXPECT_EQ(value_of("q:a"), "2");
  expect_same_state();
  Replica third(2, options_);
  ASSERT_TRUE(third.take_state_of(first_));
  expect_same_state(first_, third);
}

TEST_P(TagRuleCommandsTest, AGroupAdmitsNothingOfAClientWithOtherRules) {
  upgrade();
  decide({increment(1, "q:a"), replace(2, 1)});
  divide();
  const Answer notice = answer_with_version(0, increment(3, "q:a"));
  EXPECT_EQ(notice.status, kOtherTagRules);
  EXPECT_TRUE(TagRuleSet::decode(kv::as_bytes(notice.bytes)) == (TagRuleSet{1, rules_}));
  EXPECT_EQ(answer_with_version(1, read("q:a")).bytes, "1");
  EXPECT_EQ(answer_with_version(1, increment(3, "q:a")).status, CommandStatus::kOk);
  EXPECT_EQ(answer_with_version(1, replace(4, 2)).status, CommandStatus::kOtherPartition);
  EXPECT_EQ(answer_with_version(1, read("q:a")).bytes, "2");
}

TEST_P(TagRuleCommandsTest, AFencedWriteIsExecutedWhereItsKeyHasGone) {
  const std::string keys = begin_move();
  EXPECT_EQ(givers_answer(increment(2, "q:a")).status, kOtherTagRules);
  EXPECT_EQ(finish_move(keys), CommandStatus::kOk);
  EXPECT_EQ(answer_with_version(1, increment(2, "q:a")).status, CommandStatus::kOk);
  EXPECT_EQ(answer_with_version(1, read("q:a")).bytes, "2");
}

TEST_P(TagRuleCommandsTest, TheGiverRepeatsItsAnswerUnderTheOldRules) {
  const std::string keys = begin_move();
  EXPECT_EQ(givers_answer(increment(1, "q:a")), written_);
  EXPECT_EQ(finish_move(keys), CommandStatus::kOk);
  EXPECT_EQ(givers_answer(increment(1, "q:a")), written_);
}

TEST_P(TagRuleCommandsTest, DamagedKeysAreNotCommitted) {
  std::string keys = begin_move();
  EXPECT_EQ(givers_answer(step(kRead, 1'000, 1)).status, CommandStatus::kMalformed);
  EXPECT_EQ(givers_answer(step(kCommit, 1)).status, CommandStatus::kRefused);
  keys.at(keys.find("q:a")) = 'r';
  EXPECT_EQ(finish_move(keys), CommandStatus::kMalformed);
  EXPECT_EQ(givers_answer(read("q:a")).bytes, "1");
}

TEST_P(TagRuleCommandsTest, AReplicaCancelsOnlyAChangeThatHasTakenNoFurtherStep) {
  const std::string keys = begin_move();
  const auto cancel_after = [this](std::uint32_t steps) {
    return givers_answer({0, 0, step(kCancel, steps).body, kSystemService}).status;
  };
  EXPECT_EQ(cancel_after(1), CommandStatus::kRefused);
  EXPECT_EQ(cancel_after(2), CommandStatus::kOk);
  EXPECT_EQ(givers_answer(increment(2, "q:a")).status, CommandStatus::kOk);
  EXPECT_EQ(finish_move(keys), CommandStatus::kRefused);
  EXPECT_EQ(givers_answer(read("q:a")).bytes, "2");
}

TEST_P(TagRuleCommandsTest, AQueryFetchesALostAnswer) {
  upgrade();
  const TestCommand list{session_, 1, system_body(TagRuleCommand{.action = kList}), kSystemService};
  const std::uint64_t value = decide({list});
  deliver(second_, DeliveryKind::kQuery, {list}, value);
  ASSERT_TRUE(second_.has_answer(value));
  EXPECT_EQ(second_.answer(value), first_.answer(value));
}

}  // namespace
}  // namespace annulus::statemachine
