// The order of a session's reads and writes with the default options, also after a timeout and
// beside a fork().
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <string>
#include <vector>

#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

class ClientOrderTest : public ClientTest {
 protected:
  ClientOrderTest()
      : ClientTest({.sessions_max = 1'024, .segment_bytes = 1U << 20U, .segments_max = 64},
                   consensus::kNewestLevel) {
    options_.reads = Reads::kIndex;
  }
  void wait(Nanos time) {
    run_until([] { return false; }, time);
  }
  SessionHandle open_another() {
    const SessionHandle other = *client_->open_session(16);
    EXPECT_TRUE(run_until([&] { return client_->session_ready(other); }));
    return other;
  }
  void stop_replicas(bool are_stopped) {
    for (const auto& replica : replicas_) replica->stopped = are_stopped;
  }

  /// Each session counts in a key of its own, so every read has one right answer.
  void expect_order_beside_faults() {
    start(16);
    const std::array sessions{session_, open_another(), open_another()};
    std::array<int, sessions.size()> counts{};
    std::vector<std::pair<std::uint64_t, int>> reads;
    for (std::size_t i = 0; i < sessions.size(); ++i) end_of(put(std::to_string(i), "0"));
    lossy_->set({.loss = 0.05, .duplicate = 0.05, .reorder = 0.2});
    for (std::size_t step = 0; step < 1'200; ++step) {
      const std::size_t i = step % sessions.size();
      session_ = sessions[i];
      if (step / sessions.size() % 5 % 3 == 0) {
        increment(std::to_string(i));
        ++counts[i];
      } else {
        reads.emplace_back(read(std::to_string(i)), counts[i]);
      }
      if (step % 7 == 0) wait(step % 49 == 0 ? 3 * kMillisecond : kTurn);
    }
    ASSERT_TRUE(all_ended());
    for (const auto& [tag, count] : reads) {
      ASSERT_EQ(ended_[tag].status, CommandStatus::kOk) << "tag " << tag;
      ASSERT_EQ(ended_[tag].reply, std::to_string(count)) << "tag " << tag;
    }
  }

  /// Leaves a write on its way to the acceptors, which do not run while it times out.
  void time_out_a_write() {
    acceptors_alive_ = 0;
    const std::uint64_t write = submit({.op = kv::KvOp::kRemove, .key = bytes("k")}, kMillisecond);
    ASSERT_EQ(end_of(write).status, CommandStatus::kOutcomeUnknown);
  }
  /// Only the coordinator runs at first, so the read could get its index before the decision.
  void expect_read_to_settle_the_write() {
    const std::uint64_t asked = count(ClientCounter::kReadsByIndex);
    const std::uint64_t first = read("k");
    acceptors_alive_ = 1;
    wait(kMillisecond);
    EXPECT_EQ(count(ClientCounter::kReadsByIndex), asked);
    acceptors_alive_ = 3;
    const CommandStatus seen = end_of(first).status;
    EXPECT_NE(seen, CommandStatus::kOutcomeUnknown);
    wait(100 * kMillisecond);
    EXPECT_EQ(end_of(read("k")).status, seen);
  }
};
INSTANTIATE_TEST_SUITE_P(Replicated, ClientOrderTest, testing::Values(false));

TEST_P(ClientOrderTest, ReadsByIndexKeepTheirPlacesInEverySession) { expect_order_beside_faults(); }

TEST_P(ClientOrderTest, OrderedReadsKeepTheirPlacesInEverySession) {
  options_.reads = Reads::kOrdered;
  expect_order_beside_faults();
}

TEST_P(ClientOrderTest, ReadsKeepTheirPlacesWithoutTheCodeOfTheService) {
  options_.routing = nullptr;
  expect_order_beside_faults();
}

TEST_P(ClientOrderTest, AWholeWindowIsAcceptedWhileItsWritesAreHeld) {
  start(8);
  for (int i = 0; i < 8; ++i) {
    const kv::KvOp op = i % 2 == 0 ? kv::KvOp::kRead : kv::KvOp::kRemove;
    EXPECT_EQ(try_submit({.op = op, .key = bytes("k")}, ++tag_), SubmitOutcome::kAccepted);
  }
  EXPECT_EQ(try_submit({.op = kv::KvOp::kRead, .key = bytes("k")}, 0), SubmitOutcome::kWindowFull);
  EXPECT_EQ(client_->outstanding(), 8U);
  EXPECT_TRUE(all_ended());
}

TEST_P(ClientOrderTest, ReadsBetweenWritesShareTheirBatch) {
  start();
  const std::uint64_t batches = count(ClientCounter::kBatches);
  std::vector<std::uint64_t> reads;
  for (int i = 0; i < 100; ++i) {
    put("k", std::to_string(i));
    reads.push_back(read("k"));
  }
  for (std::size_t i = 0; i < reads.size(); ++i)
    EXPECT_EQ(end_of(reads[i]).reply, std::to_string(i));
  EXPECT_EQ(count(ClientCounter::kBatches), batches + 1);
  read("k");
  EXPECT_TRUE(all_ended());
  EXPECT_EQ(count(ClientCounter::kReadsByIndex), 1U);
  expect_replicas_equal();
}

TEST_P(ClientOrderTest, AWriteThatClaimsToReadIsRefusedBehindAnotherWrite) {
  start();
  put("k", "1");
  const kv::KvRequest remove{.op = kv::KvOp::kRemove, .key = bytes("k")};
  std::span<std::byte> body;
  ASSERT_EQ(client_->submit(session_, kKv, kReadOnly, kv::body_bytes(remove), ++tag_, now_, body),
            SubmitOutcome::kAccepted);
  kv::encode(remove, body);
  EXPECT_EQ(end_of(tag_).status, CommandStatus::kMalformed);
  EXPECT_EQ(end_of(read("k")).reply, "1");
}

TEST_P(ClientOrderTest, AHeldWriteEndsAtItsDeadlineAndIsNeverSent) {
  start();
  stop_replicas(true);
  read("k");
  const std::uint64_t late =
      submit({.op = kv::KvOp::kPut, .key = bytes("k"), .value = bytes("1")}, kMillisecond);
  const std::uint64_t patient = put("other", "1");
  EXPECT_EQ(end_of(late).status, CommandStatus::kOutcomeUnknown);
  stop_replicas(false);
  EXPECT_EQ(end_of(patient).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(read("k")).status, CommandStatus::kNotFound);
}

TEST_P(ClientOrderTest, TheHeldCommandsOfAClosedSessionAreExecuted) {
  start();
  const std::uint64_t before = read("k");
  const std::uint64_t write = put("k", std::string(200'000, 'v'));
  client_->close_session(session_, now_);
  EXPECT_EQ(end_of(before).status, CommandStatus::kNotFound);
  EXPECT_EQ(end_of(write).status, CommandStatus::kOk);
  EXPECT_TRUE(run_until([&] { return replicas_[0]->sessions().count() == 0; }));
}

TEST_P(ClientOrderTest, AReadSettlesAWriteThatHasTimedOut) {
  start();
  end_of(put("k", "1"));
  time_out_a_write();
  expect_read_to_settle_the_write();
}

TEST_P(ClientOrderTest, AReadSettlesAWriteOfASessionThatWasClosed) {
  start();
  const SessionHandle other = open_another();
  end_of(put("k", "1"));
  time_out_a_write();
  client_->close_session(std::exchange(session_, other), now_);
  expect_read_to_settle_the_write();
}

TEST_P(ClientOrderTest, AnOrderedStreamChangesItsSessionOnlyOnceItsTimeoutIsSettled) {
  options_.ordered_streams = 1;
  options_.reorders_reads = true;
  start();
  const SessionHandle other = open_another();
  end_of(put("k", "1"));
  time_out_a_write();
  EXPECT_TRUE(client_->has_unsettled_write(0));
  EXPECT_TRUE(client_->holds_back_write(other, 0));
  EXPECT_FALSE(client_->holds_back_write(session_, 0));
  session_ = other;
  expect_read_to_settle_the_write();
  EXPECT_FALSE(client_->has_unsettled_write(0));
  EXPECT_FALSE(client_->holds_back_write(other, 0));
}

TEST_P(ClientOrderTest, AFenceSparesAnEarlierWriteThatStillHasTime) {
  start();
  lossy_->set({.loss = 1});
  const std::uint64_t patient = put("early", "1");
  wait(100 * kMicrosecond);
  const std::uint64_t late = submit({.op = kv::KvOp::kRemove, .key = bytes("k")}, kMillisecond);
  EXPECT_EQ(end_of(late).status, CommandStatus::kOutcomeUnknown);
  lossy_->set({});
  EXPECT_EQ(end_of(patient).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(read("early")).reply, "1");
}

TEST_P(ClientOrderTest, AWriteThatTimesOutBehindAFenceGetsAnotherFence) {
  start();
  acceptors_alive_ = 0;
  const kv::KvRequest remove{.op = kv::KvOp::kRemove, .key = bytes("k")};
  submit(remove, kMillisecond);
  ASSERT_EQ(end_of(submit(remove, 3 * kMillisecond)).status, CommandStatus::kOutcomeUnknown);
  const std::uint64_t batches = count(ClientCounter::kBatches);
  acceptors_alive_ = 3;
  EXPECT_EQ(end_of(read("k")).status, CommandStatus::kNotFound);
  EXPECT_EQ(count(ClientCounter::kBatches), batches + 1);
}

TEST_P(ClientOrderTest, AFenceThatTimesOutSettlesNothing) {
  options_.ordered_streams = 1;
  options_.deadline = 10 * kMillisecond;
  start();
  time_out_a_write();
  wait(3 * options_.deadline);
  EXPECT_TRUE(client_->has_unsettled_write(0));
  acceptors_alive_ = 3;
  EXPECT_TRUE(run_until([&] { return !client_->has_unsettled_write(0); }, kSecond));
}

TEST_P(ClientOrderTest, AReadBehindAWriteWaitsForTheFenceOfAnotherSession) {
  start();
  const SessionHandle other = open_another();
  time_out_a_write();
  session_ = other;
  put("other", "1");
  read("k");
  acceptors_alive_ = 3;
  ASSERT_TRUE(all_ended());
  EXPECT_EQ(count(ClientCounter::kReadsByIndex), 1U) << "It must not go with the write.";
}

TEST_P(ClientOrderTest, AnInheritedClientRefusesInTheChildOfAFork) {
  start();
  const std::uint64_t write = put("k", "1");
  const pid_t child = fork();
  if (child == 0) {
    const kv::KvRequest remove{.op = kv::KvOp::kRemove, .key = bytes("k")};
    wait(10 * kMillisecond);
    const bool refuses = try_submit(remove, 0) == SubmitOutcome::kSessionNotReady &&
                         client_->session_state(session_) == SessionState::kExpired &&
                         !client_->open_session(1) && client_->outstanding() == 0 &&
                         ended_.empty() && client_->refusal().find("fork()") != std::string::npos;
    _exit(refuses ? 0 : 1);
  }
  int status = -1;
  ASSERT_EQ(waitpid(child, &status, 0), child);
  EXPECT_EQ(status, 0);
  EXPECT_EQ(end_of(write).status, CommandStatus::kOk);
}

}  // namespace
}  // namespace annulus::statemachine
