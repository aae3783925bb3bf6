// When batches are shared among the workers, and when one worker executes them alone.
#include "statemachine/execution/sequencer/publisher.h"

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

TEST(MemoryBudget, ChargesEachServiceOfABatchOrNone) {
  const auto services = make_test_services(1'000);
  const std::uint32_t both = service_bit(kKv) | service_bit(kBtree);
  const std::uint64_t btree_room = services[kBtree]->owned()->room();
  MemoryBudget budget;
  EXPECT_TRUE(budget.charge({0, 5'000})) << "only reads";
  EXPECT_FALSE(budget.charge({both, 1})) << "the room is not known yet";
  budget.refresh(borrow_services(services));
  EXPECT_TRUE(budget.charge({both, 600}));
  EXPECT_FALSE(budget.charge({both, 401}));
  EXPECT_TRUE(budget.charge({service_bit(kBtree), btree_room - 600}));
  EXPECT_FALSE(budget.charge({service_bit(kBtree), 1}));
  EXPECT_TRUE(budget.charge({service_bit(kKv), 399}));
  EXPECT_TRUE(budget.charge({service_bit(kJournal), 5'000})) << "it checks its own limit";
  budget.forget();
  EXPECT_FALSE(budget.charge({service_bit(kKv), 1}));
}

class PublisherTest : public EachSetupFixture {
 protected:
  PublisherTest() : EachSetupFixture({.limit_bytes = 20'000, .batches_per_balance = 16}) {}

  TestCommand set(const std::string& key, std::size_t bytes) {
    TestCommand command = put(++writes_, key, std::string(bytes, 'v'));
    command.acked_below = writes_ > 30 ? writes_ - 30 : 1;
    return command;
  }
  std::uint64_t exclusive() const { return first_.count(WorkerCounter::kExclusive); }

  std::uint64_t writes_ = 0;
};
INSTANTIATE_FOR_EACH_SETUP(PublisherTest);

TEST_P(PublisherTest, OverwritesUseUpTheBudgetButNeedNoExclusiveBatch) {
  for (int i = 0; i < 100; ++i) EXPECT_EQ(answer_to(set("k", 1'000)), kv::kDone);
  EXPECT_EQ(exclusive(), 0u);
}

TEST_P(PublisherTest, CloseToTheLimitTheSameCommandsAreRefusedAsInSequence) {
  const auto expected = make_test_services(options_.limit_bytes);
  ServiceHarness harness;
  AnswerMap answers;
  first_.answers.clear();
  // All batches wait at once, so that only the budget keeps the workers from passing the limit.
  for (int i = 0; i < 20; ++i) {
    std::vector<TestCommand> commands;
    ++sequence_;
    for (std::uint32_t k = 0; k < 5; ++k) {
      commands.push_back(set(std::to_string(writes_), 100 + 100 * k));
      answers[{sequence_, k}] = harness.run(*expected[kKv], kv::text(commands.back().body));
    }
    first_.push(batch(commands, sequence_), value_id(sequence_), ++instance_);
  }
  first_.poll();
  EXPECT_EQ(first_.answers, answers);
  EXPECT_EQ(first_.answer(sequence_, 4).status, CommandStatus::kNoSpace);
  EXPECT_GT(exclusive(), 5u);
  EXPECT_LT(exclusive(), 15u);
}

TEST_P(PublisherTest, FullStoreDoesNotMakeReadsOrOtherServicesExclusive) {
  while (status_of(set(std::to_string(writes_), 1'000)) == CommandStatus::kOk) {
  }
  const std::uint64_t before = exclusive();
  TestCommand insert = set("unused", 0);
  insert.body = to_bytes(btree::insert_body(1, "v"));
  insert.service = kBtree;
  const auto value = decide({read("5"), insert});
  EXPECT_EQ(first_.answer(value, 1), btree::kNew);
  EXPECT_EQ(exclusive(), before);
}

TEST_P(PublisherTest, ClassesMoveToIdleWorkersWithTheirCachedAnswers) {
  const std::vector<std::string> keys{key_in_class(1), key_in_class(2), key_in_class(3)};
  std::vector<TestCommand> commands;
  for (int i = 0; i < 16; ++i) {
    commands.clear();
    for (const std::string& key : keys) commands.push_back(increment(++writes_, key));
    decide(commands);
  }
  const bool has_owners = options_.workers > 1 && options_.execution == "ranges";
  EXPECT_EQ(first_.count(WorkerCounter::kOwnersMoved), has_owners ? 1u : 0u);
  const auto again = decide(commands);
  for (std::uint32_t i = 0; i < 3; ++i) EXPECT_EQ(first_.answer(again, i).bytes, kv::integer(16));
}

}  // namespace
}  // namespace annulus::statemachine
