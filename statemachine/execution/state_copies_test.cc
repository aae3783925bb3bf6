// What the engine guarantees to services and clients around a copy of its state.
#include "statemachine/execution/state_copies.h"

#include <functional>

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class StateCopiesTest : public EachSetupFixture {};
INSTANTIATE_FOR_EACH_SETUP(StateCopiesTest);

/// Tells the test whenever it is saved.
class SaveObserver final : public StateMachine {
 public:
  explicit SaveObserver(std::function<void()> on_save) : on_save_(std::move(on_save)) {}
  Reply execute(std::string_view /*command*/) override { return CommandStatus::kOk; }
  void save(StateWriter& /*out*/) const override { on_save_(); }
  void load(StateReader& /*in*/) override {}

 private:
  const std::function<void()> on_save_;
};

// A state machine is promised one call at a time, and it is saved on the first worker's core.
TEST_P(StateCopiesTest, NoOtherWorkerHasACommandOfAStateMachineWhileThatIsSaved) {
  std::function<void()> on_save = [] {};
  const auto make = [&] { return std::make_unique<SaveObserver>([&] { on_save(); }); };
  Replica replica(0, options_, make_service("observer", kJournal, make, 1U << 20U));
  replica.push(batch({{0, 1, open_body(64, 64, true), kSystemService}}, 1), value_id(1), 1);
  replica.poll();
  replica.ask_for_copy(1);
  replica.push(batch({{session_, 1, to_bytes("entry"), kJournal}}, 2), value_id(2), 2);
  replica.engine().poll(0, 8);
  int saves = 0;
  on_save = [&] {
    ++saves;
    const bool was_answered = replica.take_replies() && replica.has_answer(2);
    const std::size_t answers = replica.answers.size();
    for (std::size_t i = 1; i < replica.workers.size(); ++i) replica.workers[i]->poll(0, 8);
    replica.take_replies();
    EXPECT_TRUE(was_answered || replica.answers.size() == answers);
  };
  replica.engine().poll(0, 8);
  replica.poll();
  EXPECT_GT(saves, 0);
  EXPECT_TRUE(replica.has_answer(2));
}

TEST_P(StateCopiesTest, LargestAnswerIsGivenByAnotherReplicaAlsoAfterACopy) {
  decide({{session_, 1, kv_body(kv::KvOp::kWriteRange, "k", "end", kv::kValueBytesMax - 3)}});
  const Answer expected{CommandStatus::kOk, std::string(kv::kValueBytesMax - 3, '\0') + "end"};
  const TestCommand take{session_, 2, kv_body(kv::KvOp::kReadAndRemove, "k")};
  const auto value = decide({take});
  EXPECT_EQ(first_.answer(value), expected);
  deliver(second_, DeliveryKind::kQuery, {take}, value);
  EXPECT_EQ(second_.answer(value), expected);
  EXPECT_EQ(second_.answer(decide({take}, 1)), expected);
  Replica third(2, {.workers = 2});
  ASSERT_TRUE(third.take_state_of(second_));
  deliver(third, DeliveryKind::kQuery, {take}, value);
  EXPECT_EQ(third.answer(value), expected);
  expect_same_state(first_, third);
}

class LittleSessionMemoryTest : public EachSetupFixture {
 protected:
  LittleSessionMemoryTest() : EachSetupFixture({.session_segments = 4}) {}
};
INSTANTIATE_FOR_EACH_SETUP(LittleSessionMemoryTest);

TEST_P(LittleSessionMemoryTest, LongAnswersAreDroppedAndHashesStillAgree) {
  std::vector<TestCommand> takes;
  for (std::uint64_t i = 1; i <= 20; ++i) {
    const std::string key = std::to_string(i);
    takes.push_back({session_, 2 * i, kv_body(kv::KvOp::kReadAndRemove, key)});
    decide({{session_, 2 * i - 1, kv_body(kv::KvOp::kWriteRange, key, "x", 99'999)}});
    EXPECT_EQ(answer_to(takes.back()).bytes.size(), 100'000u);
  }
  EXPECT_GT(first_.count(WorkerCounter::kAnswersDropped), 5u);
  EXPECT_LE(first_.count(WorkerCounter::kAnswerBytes), 5U << 18U);
  EXPECT_EQ(answer_to(takes.front()).bytes.size(), 100'000u);
  EXPECT_EQ(status_of(takes.back()), CommandStatus::kReplyDropped);
  decide({increment(41, "n")});
  EXPECT_EQ(answer_to(increment(41, "n")).bytes, kv::integer(1)) << "its session reserved room";
  // A replica loads the answers in another order, so it may drop others.
  Replica third(2, options_);
  ASSERT_TRUE(third.take_state_of(first_));
  expect_same_state(first_, third);
  expect_same_state();
}

// An index can give many writes one number, and so have more answers cached than were reserved.
TEST(StateCopies, CopyFailsIfTheCachedAnswersExceedTheRoomForThem) {
  const auto services = make_test_services(1U << 20U);
  const std::vector<Service*> borrowed = borrow_services(services);
  const SessionOptions options{.sessions_max = 8, .segment_bytes = 1U << 12U, .segments_max = 4};
  EngineState state(options, borrowed);
  std::uint64_t session = 0;
  ASSERT_EQ(state.sessions.open({}, {.reply_bytes = 1'000, .window = 1}, Instance{1}, session),
            CommandStatus::kOk);
  const Bytes reply(1'000);
  for (int i = 0; i < 5'000; ++i) {
    state.answers.keep(kSystemClass, {.session = session, .sequence = 1, .bytes = 1'000},
                       reply.data());
  }
  consensus::StateExchange exchange(4U << 20U);
  StateCopier copier({state, borrowed}, exchange);
  for (int i = 0; i < 100; ++i) copier.step(1U << 20U);
  EXPECT_EQ(copier.pass(), StateCopier::Pass::kFailed);
}

}  // namespace
}  // namespace annulus::statemachine
