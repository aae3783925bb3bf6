// An entity service under the real sequencer and workers.
#include "services/entity/entity_counters.h"
#include "services/entity/entity_engine.h"
#include "services/entity/entity_protocol.h"
#include "statemachine/batch/timer_flags.h"
#include "tests/support/engine_fixture.h"
#include "tools/example/exchange/exchange.h"

namespace annulus::statemachine::entity {
namespace {

class EntityReplicaTest : public testing::TestWithParam<std::uint32_t> {
 protected:
  static constexpr std::uint32_t kOrders = 600;
  static constexpr std::uint64_t kOrdersPerTurnMax = 256;

  EntityReplicaTest() {
    push({{0, 1, open_body(1'024, 64, true), kSystemService}});
    replica_.poll();
    session_ = static_cast<std::uint64_t>(kv::decode_integer(kv::bytes(replica_.answer(1).bytes)));
  }
  static Replica make_replica() {
    return Replica(
        0, {.workers = GetParam(), .is_upgraded = true},
        make_entity_engine("exchange", kJournal, std::make_shared<Exchange>(), 64U << 20U));
  }
  void push(const std::vector<TestCommand>& commands) {
    ++instance_;
    replica_.push(plain_batch(commands, instance_, 0), value_id(instance_), instance_);
  }
  /// One batch in which a tick lets the first orders expire, and every second order trades.
  void push_orders() {
    std::vector<TestCommand> commands;
    for (std::uint32_t i = 0; i < kOrders; ++i) {
      std::string body = i % 2 == 0 ? "buy X 1 10" : "sell X 1 10";
      if (i < 4) body = i % 2 == 0 ? tick_request(1'000 + i) : "buy X 1 5 1";
      const auto bytes = kv::bytes(body);
      commands.push_back({session_, i + 1, {bytes.begin(), bytes.end()}, kJournal});
      if (is_request(body)) commands.back().flags = kPlainTick;
    }
    push(commands);
  }
  static std::uint64_t fills(const Replica& replica) {
    return replica.services[kJournal]->owned()->entity_counters()->totals().back().second;
  }

  Replica replica_ = make_replica();
  std::uint64_t instance_ = 0;
  std::uint64_t session_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Workers, EntityReplicaTest, testing::Values(1, 3));

TEST_P(EntityReplicaTest, ALargeBatchTakesSeveralTurns) {
  push_orders();
  for (std::uint64_t before = 0; replica_.turn(); before = replica_.answers.size()) {
    ASSERT_LE(replica_.answers.size() - before, kOrdersPerTurnMax);
  }
  EXPECT_EQ(replica_.answer(instance_, kOrders - 1).bytes, "598 1");
  EXPECT_EQ(fills(replica_), 298U);
}

TEST_P(EntityReplicaTest, TheBytesOfATickAloneMoveNoClock) {
  push({{session_, 1, to_bytes(tick_request(9'000)), kJournal},
        {session_, 2, to_bytes(tick_request(1'000)), kJournal, kPlainTick}});
  replica_.poll();
  EXPECT_EQ(replica_.answer(instance_, 0).status, CommandStatus::kMalformed);
  EXPECT_EQ(decode_timer_status(replica_.answer(instance_, 1).bytes).value().clock_ms, 1'000U);
}

TEST_P(EntityReplicaTest, ATailHasCorrectionsAndPostponements) {
  replica_.storage().records = true;
  replica_.ask_for_copy(instance_);
  StateCopy copy = replica_.take_copy().value();
  const std::string timers =
      run_timers_request(static_cast<std::uint32_t>(entity_hash("X") >> 56U));
  push({{session_, 1, to_bytes(tick_request(1'000)), kJournal, kProvisionalTick},
        {session_, 2, to_bytes("buy X 1 5 1"), kJournal},
        {session_, 3, to_bytes(tick_request(9'000)), kJournal, kConfirmingTick},
        {session_, 4, to_bytes(timers), kJournal, kPostponeTimers},
        {session_, 5, to_bytes("sell X 1 5 1"), kJournal}});
  replica_.ask_for_copy(instance_);
  replica_.poll();
  EXPECT_EQ(replica_.answer(instance_, 4).bytes, "2 1") << "It shrinks the state, so it trades.";
  copy.add_tails(replica_.storage());

  Replica loaded = make_replica();
  ASSERT_TRUE(loaded.begin_load(copy.root, copy.through));
  ASSERT_TRUE(copy.load(loaded.storage(), [&] { loaded.turn(); }));
  loaded.poll();
  EXPECT_EQ(loaded.hashes().recomputed, replica_.hashes().recomputed);
}

TEST_P(EntityReplicaTest, ACutIsWantedBeforeARestartWouldLackRoom) {
  for (std::uint64_t sequence = 0; sequence < std::uint64_t{2} * kOrders; replica_.poll()) {
    EXPECT_FALSE(replica_.storage().wants_cut);
    std::vector<TestCommand> commands;
    while (commands.size() < kOrders) {
      commands.push_back({session_, ++sequence, to_bytes("buy X 1 10"), kJournal});
    }
    push(commands);
  }
  EXPECT_TRUE(replica_.storage().wants_cut);
}

TEST_P(EntityReplicaTest, ATailIsReplayedInShortTurnsAndNotCountedAgain) {
  replica_.storage().records = true;
  replica_.ask_for_copy(instance_);
  StateCopy copy = replica_.take_copy().value();
  push_orders();
  replica_.ask_for_copy(instance_);
  replica_.poll();
  copy.add_tails(replica_.storage());

  Replica loaded = make_replica();
  ASSERT_TRUE(loaded.begin_load(copy.root, copy.through));
  ASSERT_TRUE(copy.load(loaded.storage(), [&] {
    const std::uint64_t before = loaded.count(WorkerCounter::kExecuted);
    loaded.turn();
    EXPECT_LE(loaded.count(WorkerCounter::kExecuted) - before, kOrdersPerTurnMax);
  }));
  EXPECT_TRUE(GetParam() > 1 || loaded.count(WorkerCounter::kExecuted) == kOrders - 2);
  loaded.poll();
  EXPECT_EQ(loaded.hashes().recomputed, replica_.hashes().recomputed);
  EXPECT_EQ(fills(loaded), 0U);
}

}  // namespace
}  // namespace annulus::statemachine::entity
