// An index that is wrong. The command with the wrong entry is refused, whatever the workers.
#include "statemachine/execution/worker/executor.h"

#include <functional>
#include <random>

#include "tests/fuzz/engine_input.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class WrongIndexTest : public EachSetupFixture {
 protected:
  WrongIndexTest() { session_ = open(64, 64, true); }

  /// Orders `middle`, which is write number 2, between two good writes, with a changed index.
  std::uint64_t decide_changed(const TestCommand& middle,
                               const std::function<void(EditableIndex&)>& change) {
    Bytes bytes =
        with_index(plain_batch({put(1, "a", "1"), middle, put(3, "c", "3")}, sequence_ + 1));
    EditableIndex index(bytes);
    change(index);
    return decide_bytes(bytes);
  }
  void expect_refused_alone(const TestCommand& middle,
                            const std::function<void(EditableIndex&)>& change) {
    const auto value = decide_changed(middle, change);
    EXPECT_EQ(first_.answer(value, 0), kv::kDone);
    EXPECT_EQ(first_.answer(value, 1).status, CommandStatus::kMalformed);
    EXPECT_EQ(first_.answer(value, 2), kv::kDone);
    const auto expected = make_test_services(1U << 20U);
    ServiceHarness().run_all(*expected[kKv], {kv::put_body("a", "1"), kv::put_body("c", "3")});
    EXPECT_EQ(content_of(first_.services), content_of(expected));
    expect_same_state();
  }
  void expect_refused_with_class(const TestCommand& middle, ClassId id) {
    expect_refused_alone(middle, [id](EditableIndex& index) {
      index.entries[1].key_class = raw(id);
      index.footer->undeclared = 0;
    });
  }
  TestCommand put_in(std::uint32_t key_class) const { return put(2, key_in_class(key_class), "2"); }
  TestCommand group_in(std::uint32_t key_class) const {
    return {session_, 2, atomic_body({{kKv, put_in(key_class).body}}), kSystemService};
  }
};
INSTANTIATE_TEST_SUITE_P(All, WrongIndexTest,
                         testing::Values(EngineSetup{true, 1}, EngineSetup{true, 8},
                                         EngineSetup{true, 3, "graph"},
                                         EngineSetup{true, 3, "bitmap"}),
                         testing::PrintToStringParamName());

TEST_P(WrongIndexTest, AnotherClassOfTheSameOwner) {
  expect_refused_with_class(put_in(10), class_id(kKv, 11));
}
TEST_P(WrongIndexTest, AClassOfAnotherOwner) {
  expect_refused_with_class(put_in(10), class_id(kKv, 250));
}
TEST_P(WrongIndexTest, AClassThatDoesNotExist) {
  expect_refused_with_class(put_in(0), class_id(kKv, kClassesMax - 1));
}
TEST_P(WrongIndexTest, AClassOfAnotherService) {
  expect_refused_with_class(put_in(0), class_id(kJournal, 0));
}
TEST_P(WrongIndexTest, AClassOfAnUnknownService) {
  expect_refused_with_class(put_in(0), class_id(200, 0));
}
TEST_P(WrongIndexTest, NoClassThoughTheFooterSaysThatAllHaveOne) {
  expect_refused_with_class(put_in(0), kSystemClass);
}
TEST_P(WrongIndexTest, AGroupWithAnotherClass) {
  expect_refused_with_class(group_in(10), class_id(kKv, 250));
}
// The last worker would otherwise write to a class of the first.
TEST_P(WrongIndexTest, AGroupOfTheFirstClassWithAClassThatDoesNotExist) {
  expect_refused_with_class(group_in(0), class_id(kKv, kv::kKeyClasses));
}
TEST_P(WrongIndexTest, OneClassForACommandOfSeveral) {
  const Bytes body = kv_items(kv::KvOp::kPutMany, {key_in_class(10), "v", key_in_class(250), "v"});
  expect_refused_with_class({session_, 2, body}, class_id(kKv, 10));
}
TEST_P(WrongIndexTest, AClassForACommandThatMayGrowALot) {
  const Bytes body = kv_body(kv::KvOp::kWriteRange, key_in_class(10), "x", 500'000);
  expect_refused_with_class({session_, 2, body}, class_id(kKv, 10));
}

TEST_P(WrongIndexTest, AClassThatNoWorkerOwnsLeavesItsCommandOut) {
  const auto value = decide_changed(
      put_in(10), [](EditableIndex& index) { index.entries[1].key_class = raw(kSequencerClass); });
  EXPECT_EQ(first_.answer(value, 2), kv::kDone);
  EXPECT_EQ(value_of(key_in_class(10)), "");
  expect_same_state();
}

TEST_P(WrongIndexTest, ARunThatDoesNotExist) {
  expect_refused_alone(put_in(10), [](EditableIndex& index) {
    index.entries[1] = IndexEntry::make(index.entries[1].id(), index.entries[1].bytes(), 1);
  });
}

TEST_P(WrongIndexTest, ARunOfAnotherSession) {
  const std::uint64_t other = open(64, 64, true);
  expect_refused_alone(put_in(10), [other](EditableIndex& index) {
    // The commands lie just before their entries.
    auto* const bytes = reinterpret_cast<std::byte*>(index.entries.data());
    const std::uint32_t back = index.entries[1].bytes() + index.entries[2].bytes();
    reinterpret_cast<CommandHeader*>(bytes - back)->session = other;
  });
}

TEST_P(WrongIndexTest, AServiceThatTheFooterLeavesOut) {
  const TestCommand insert{session_, 2, to_bytes(btree::insert_body(1, "v")), kBtree};
  expect_refused_alone(insert,
                       [](EditableIndex& index) { index.footer->services = service_bit(kKv); });
}

TEST_P(WrongIndexTest, AWrongLengthIsRefusedWithTheCommandsThatItShifts) {
  const auto value = decide_changed(put_in(10), [](EditableIndex& index) {
    index.entries[1] = IndexEntry::make(index.entries[1].id(), index.entries[1].bytes() + 8, 0);
  });
  EXPECT_EQ(first_.answer(value, 0), kv::kDone);
  EXPECT_EQ(first_.answer(value, 1).status, CommandStatus::kMalformed);
  EXPECT_EQ(first_.answer(value, 2).status, CommandStatus::kMalformed);
  EXPECT_EQ(value_of(key_in_class(10)), "");
  expect_same_state();
}

TEST_P(WrongIndexTest, AServiceWithoutClassesAcceptsAnyOfItsOwn) {
  const Bytes entry = to_bytes("entry");
  for (const TestCommand& command :
       {TestCommand{session_, 1, entry, kJournal},
        TestCommand{session_, 2, atomic_body({{kJournal, entry}}), kSystemService}}) {
    Bytes bytes = with_index(plain_batch({command}, sequence_ + 1));
    EditableIndex(bytes).entries[0].key_class = raw(class_id(kJournal, 77));
    const Answer answer = first_.answer(decide_bytes(bytes));
    EXPECT_EQ(answer.status, CommandStatus::kOk);
    EXPECT_EQ(answer_to(command), answer) << "its cached answer";
  }
}

TEST_P(WrongIndexTest, RunsThatTheDirectoryDoesNotAcceptAreIgnored) {
  const auto value =
      decide_changed(put_in(10), [](EditableIndex& index) { index.runs[0].first = 9; });
  for (std::uint32_t i = 0; i < 3; ++i) EXPECT_EQ(first_.answer(value, i), kv::kDone);
}

TEST_P(WrongIndexTest, AWriteAmongIndexReadsIsRefusedThoughTheIndexHidesIt) {
  Bytes bytes = with_index(plain_batch({put(1, "a", "1")}, 900));
  EditableIndex(bytes).footer->runs = 0;
  bytes.erase(bytes.end() - sizeof(IndexFooter) - sizeof(SessionRun),
              bytes.end() - sizeof(IndexFooter));
  first_.push(bytes, value_id(900), 0, DeliveryKind::kRead);
  first_.poll();
  EXPECT_EQ(first_.answer(900).status, CommandStatus::kMalformed);
  expect_same_state();
}

TEST(MutatedBatches, GiveTheSameResultsWithAnyWorkers) {
  std::mt19937 random(1);
  std::uint64_t refused = 0;
  for (int input = 0; input < 20; ++input) {
    Bytes bytes(3'000);
    for (std::byte& byte : bytes) byte = static_cast<std::byte>(random());
    EngineInput run(bytes);
    ASSERT_TRUE(run.replicas_agree()) << "input " << input;
    refused += run.refused_commands();
  }
  EXPECT_GT(refused, 500u);
}

}  // namespace
}  // namespace annulus::statemachine
