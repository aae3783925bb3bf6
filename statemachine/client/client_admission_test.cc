// A native client whose commands are costly, against real replicas that report so.
#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

class ClientAdmissionTest : public ClientTest {
 protected:
  ClientAdmissionTest()
      : ClientTest({.sessions_max = 1'024, .segment_bytes = 1U << 20U, .segments_max = 64}) {
    options_.admits_by_cost = true;
    options_.batch_commands = 1;
  }

  /// The client learns that a write takes this long.
  void start_with_cost(Nanos cost) {
    start();
    for (const auto& replica : replicas_) replica->stopwatch->per_call = cost;
    ASSERT_EQ(end_of(increment("first")).status, CommandStatus::kOk);
  }
  void stop_replicas(bool stopped) {
    for (const auto& replica : replicas_) replica->stopped = stopped;
  }
};

TEST_P(ClientAdmissionTest, CostlyCommandsWaitInTheClientAndAllAreExecutedInOrder) {
  start_with_cost(kMillisecond);
  stop_replicas(true);
  const std::uint64_t sent = count(consensus::ProposerCounter::kProposed);
  for (int i = 0; i < 50; ++i) increment("n");
  for (int i = 0; i < 100; ++i) turn();
  EXPECT_EQ(count(consensus::ProposerCounter::kProposed) - sent, 4U);
  stop_replicas(false);
  ASSERT_TRUE(all_ended());
  EXPECT_EQ(kv::decode_integer(bytes(ended_[tag_].reply)), 50);
  EXPECT_EQ(count(ClientCounter::kReplyDropMalformed), 0U);
}

TEST_P(ClientAdmissionTest, ACommandWithoutATurnIsRefusedWithThoseBehindItAndNeverExecuted) {
  start_with_cost(15 * kMillisecond);
  stop_replicas(true);
  const kv::KvRequest add{.op = kv::KvOp::kIncrement, .key = bytes("n"), .first = 1};
  const std::uint64_t sent = submit(add, kSecond);
  const std::uint64_t impatient = submit(add, 100 * kMillisecond);
  const std::uint64_t behind = submit(add, kSecond);
  const Nanos begun = now_;
  EXPECT_EQ(end_of(impatient).status, CommandStatus::kNotSent);
  EXPECT_GE(now_ - begun, 49 * kMillisecond);
  EXPECT_LT(now_ - begun, 90 * kMillisecond);
  EXPECT_EQ(ended_.at(behind).status, CommandStatus::kNotSent);
  EXPECT_EQ(count(ClientCounter::kRefusedOverload), 2U);
  stop_replicas(false);
  EXPECT_EQ(end_of(sent).status, CommandStatus::kOk);
  EXPECT_EQ(kv::decode_integer(bytes(end_of(increment("n")).reply)), 2);
}

TEST_P(ClientAdmissionTest, SessionsTakeTurns) {
  start_with_cost(15 * kMillisecond);
  const SessionHandle polite = *client_->open_session(8);
  ASSERT_TRUE(run_until([&] { return client_->session_ready(polite); }));
  for (int i = 0; i < 100; ++i) increment("greedy");
  session_ = polite;
  end_of(increment("polite"));
  EXPECT_LT(order_.size(), 8U);
}

TEST_P(ClientAdmissionTest, WritesOfConstantTimePassAnyLimitAndOtherWritesDoNot) {
  start_with_cost(0);
  stop_replicas(true);
  const auto sent_after = [&](const kv::KvRequest& request) {
    const std::uint64_t before = count(ClientCounter::kCommands);
    for (int i = 0; i < 20; ++i) submit(request);
    for (int i = 0; i < 30; ++i) turn();
    return count(ClientCounter::kCommands) - before;
  };
  EXPECT_EQ(sent_after({.op = kv::KvOp::kPut, .key = bytes("k"), .value = bytes("v")}), 20U);
  EXPECT_EQ(sent_after({.op = kv::KvOp::kWriteRange, .key = bytes("k"), .value = bytes("v")}), 0U);
  stop_replicas(false);
  EXPECT_TRUE(all_ended());
}

INSTANTIATE_TEST_SUITE_P(Replicated, ClientAdmissionTest, testing::Values(false));

}  // namespace
}  // namespace annulus::statemachine
