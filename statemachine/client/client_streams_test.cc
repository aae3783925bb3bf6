// Ordered streams: the rules of docs/internals/reads.md, from the client's side.
#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

class ClientStreamsTest : public ClientTest {
 protected:
  ClientStreamsTest()
      : ClientTest({.sessions_max = 1'024, .segment_bytes = 1U << 20U, .segments_max = 64},
                   consensus::kNewestLevel) {
    options_.reads = Reads::kIndex;
    options_.ordered_streams = 1;
    options_.streams = 2;
  }
  /// The local replica has several workers, whose replies overtake each other.
  PolledReplica& local() { return *replicas_[1]; }
  void start_with_local_replica() {
    options_.local_replicas = {&local().local_reads};
    start(1'024);
    end_of(put("k", "0"));
  }
  void wait(Nanos time) {
    run_until([] { return false; }, time);
  }
  /// Submits a write in the stream that keeps no order, if there is room.
  void write_beside(const kv::KvRequest& request) {
    std::span<std::byte> body;
    const SubmitOutcome outcome =
        client_->submit(session_, kKv, 0, kv::body_bytes(request), ++tag_, now_, body, 0, 1);
    if (outcome == SubmitOutcome::kAccepted) kv::encode(request, body);
  }
  void expect_reads_never_go_back() {
    start();
    end_of(put("n", "0"));
    lossy_->set({.loss = 0.1, .duplicate = 0.05, .reorder = 0.2});
    std::vector<std::uint64_t> reads;
    for (int i = 0; i < 1'000; ++i) {
      write_beside({.op = kv::KvOp::kIncrement, .key = bytes("n"), .first = 1});
      reads.push_back(read("n"));
      wait(100 * kMicrosecond);
    }
    int last = 0;
    for (const std::uint64_t tag : reads) {
      ASSERT_EQ(end_of(tag).status, CommandStatus::kOk);
      const int seen = std::stoi(end_of(tag).reply);
      ASSERT_GE(seen, std::exchange(last, seen));
    }
    EXPECT_GT(count(ClientCounter::kReadsRepeated), 0U);
  }

  std::uint64_t reader_time() override { return time_; }
  void on_clock_behind(consensus::PartitionMask, std::uint64_t time) override { wanted_ = time; }
  std::uint64_t time_ = 0;
  std::uint64_t wanted_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Replicated, ClientStreamsTest, testing::Values(false));

TEST_P(ClientStreamsTest, ReadsBetweenWritesAddNothingToTheOrder) {
  start_with_local_replica();
  const auto cost = [&](bool has_reads) {
    const std::uint64_t batches = count(ClientCounter::kBatches);
    const std::uint64_t size = count(ClientCounter::kBatchBytes);
    const Nanos began = now_;
    std::vector<std::uint64_t> reads;
    for (int i = 0; i < 1'000; ++i) {
      put("k", std::to_string(i));
      if (has_reads) reads.push_back(read("k"));
    }
    EXPECT_EQ(now_, began) << "nothing waits";
    EXPECT_TRUE(all_ended());
    for (std::size_t i = 0; i < reads.size(); ++i)
      EXPECT_EQ(ended_[reads[i]].reply, std::to_string(i));
    return std::pair(count(ClientCounter::kBatches) - batches,
                     count(ClientCounter::kBatchBytes) - size);
  };
  EXPECT_EQ(cost(true), cost(false));
  EXPECT_EQ(count(ClientCounter::kReadsPositioned), 1'000U);
  expect_replicas_equal();
}

TEST_P(ClientStreamsTest, AReadKeepsItsPositionWhileAnotherReplicaAnswersTheWrites) {
  start_with_local_replica();
  local().stopped = true;
  const std::uint64_t before = read("k");
  const std::uint64_t write = put("k", "1");
  EXPECT_EQ(end_of(write).status, CommandStatus::kOk);
  wait(300 * kMillisecond);
  EXPECT_FALSE(ended_.contains(before));
  local().stopped = false;
  EXPECT_EQ(end_of(before).reply, "0");
}

TEST_P(ClientStreamsTest, ALostPositionFailsOnlyTheReadsBeforeAWrite) {
  start_with_local_replica();
  local().stopped = true;
  const std::uint64_t before = read("k");
  put("k", "1");
  const std::uint64_t after = read("k");
  local().local_reads.set_state(consensus::LocalReads::State::kClosed);
  EXPECT_EQ(end_of(before).status, kPositionLost);
  EXPECT_EQ(end_of(after).reply, "1");
}

TEST_P(ClientStreamsTest, WithoutALocalReplicaAWriteWaitsForReadsOfAnyKey) {
  start();
  const std::uint64_t tag = read("data");
  EXPECT_TRUE(client_->holds_back_write(session_, 0));
  put("lock", "free");
  EXPECT_TRUE(ended_.contains(tag));
}

TEST_P(ClientStreamsTest, ReadsByIndexNeverGoBack) { expect_reads_never_go_back(); }

TEST_P(ClientStreamsTest, OrderedReadsNeverGoBack) {
  options_.reads = Reads::kOrdered;
  expect_reads_never_go_back();
}

TEST_P(ClientStreamsTest, ALongReplyIsFetchedFromItsPosition) {
  start_with_local_replica();
  const std::string value(2U << 20U, 'v');
  end_of(put("k", value));
  const std::uint64_t tag = read("k");
  put("k", "short");
  EXPECT_TRUE(end_of(tag).reply == value);
  EXPECT_EQ(count(ClientCounter::kReadsPositioned), 1U);
}

TEST_P(ClientStreamsTest, OnlyAReadOfAKeyThatIsDueWaitsForATick) {
  start_with_local_replica();
  end_of(submit({.op = kv::KvOp::kTime, .first = 1'000}));
  end_of(submit({.op = kv::KvOp::kExpire, .key = bytes("k"), .last = 500}));
  time_ = 1'499;
  EXPECT_EQ(end_of(read("k")).reply, "0");
  time_ = 1'500;
  EXPECT_EQ(end_of(read("other")).status, CommandStatus::kNotFound);
  EXPECT_EQ(wanted_, 0U);
  const std::uint64_t due = read("k");
  wait(5 * kMillisecond);
  EXPECT_FALSE(ended_.contains(due));
  EXPECT_EQ(wanted_, time_);
  write_beside({.op = kv::KvOp::kTime, .first = 1'500});
  EXPECT_EQ(end_of(due).status, CommandStatus::kNotFound);
}

}  // namespace
}  // namespace annulus::statemachine
