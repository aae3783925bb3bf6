// Ordered streams: the rules of docs/internals/reads.md, from the client's side.
#include <array>
#include <functional>
#include <map>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/client_fixture.h"
#include "tests/support/stream_history.h"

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

  void on_completions(std::span<const Completion> completions, Nanos now) override {
    ClientTest::on_completions(completions, now);
    if (after_next_completion_) std::exchange(after_next_completion_, nullptr)();
  }
  std::uint64_t reader_time() override { return time_; }
  void on_clock_behind(consensus::PartitionMask, std::uint64_t time) override { wanted_ = time; }
  std::function<void()> after_next_completion_;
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

TEST_P(ClientStreamsTest, AReadThatACurrentReplicaNeverAnswersLosesItsPosition) {
  options_.deadline = 60 * kSecond;
  start_with_local_replica();
  local().stopped = true;
  const std::uint64_t before = read("k");
  EXPECT_EQ(end_of(put("k", "1")).status, CommandStatus::kOk);
  wait(5'100 * kMillisecond);
  ASSERT_TRUE(ended_.contains(before));
  EXPECT_EQ(end_of(before).status, kPositionLost);
}

TEST_P(ClientStreamsTest, WithoutALocalReplicaAWriteWaitsForReadsOfAnyKey) {
  start();
  const std::uint64_t tag = read("data");
  EXPECT_TRUE(client_->holds_back_write(session_, 0));
  put("lock", "free");
  EXPECT_TRUE(ended_.contains(tag));
}

// A caching client would otherwise miss the invalidation by the write that follows its read.
TEST_P(ClientStreamsTest, APositionedReadDoesNotClaimToReflectItsWholeInstance) {
  start_with_local_replica();
  const std::uint64_t before = read("k");
  const std::uint64_t write = put("k", "1");
  EXPECT_EQ(end_of(before).reply, "0");
  const consensus::Instance written_in = end_of(write).as_of;
  EXPECT_EQ(end_of(before).as_of + 1, written_in);
  EXPECT_EQ(end_of(read("k")).as_of, written_in);
  EXPECT_EQ(count(ClientCounter::kReadsPositioned), 1U);
}

TEST_P(ClientStreamsTest, AWriteOfAnotherSessionWaitsForPositionedReads) {
  start_with_local_replica();
  const SessionHandle other = *client_->open_session(16);
  ASSERT_TRUE(run_until([&] { return client_->session_ready(other); }));
  local().stopped = true;
  const std::uint64_t write = put("k", "1");
  const std::uint64_t after = read("k");
  EXPECT_TRUE(client_->holds_back_write(other, 0));
  EXPECT_EQ(end_of(write).status, CommandStatus::kOk);
  ASSERT_FALSE(ended_.contains(after));
  EXPECT_FALSE(client_->holds_back_write(session_, 0));

  session_ = other;
  EXPECT_EQ(try_submit({.op = kv::KvOp::kRemove, .key = bytes("k")}, ++tag_),
            SubmitOutcome::kWindowFull);
  local().stopped = false;
  EXPECT_EQ(end_of(after).reply, "1");
  EXPECT_FALSE(client_->holds_back_write(other, 0));
}

// The expired read leaves the stream due, and the write needs several turns for its pieces.
TEST_P(ClientStreamsTest, AReadWaitsForAWriteThatCameWhileItsStreamWasDue) {
  options_.reads = Reads::kOrdered;
  start();
  end_of(put("k", "old"));
  const std::string value(200'000, 'v');
  std::uint64_t after = 0;
  after_next_completion_ = [&] {
    put("k", value);
    after = read("k");
  };
  const std::uint64_t expired = submit({.op = kv::KvOp::kRead, .key = bytes("k")}, 1);
  ASSERT_EQ(end_of(expired).status, CommandStatus::kOutcomeUnknown);
  EXPECT_EQ(end_of(after).reply.size(), value.size());
}

// The first write is never ordered, so the replicas skip the later ones until they are sent again.
TEST_P(ClientStreamsTest, APositionedReadWaitsForAnEarlierWriteThatWasSkipped) {
  start_with_local_replica();
  lossy_->set({.loss = 1});
  const std::uint64_t lost = submit({.op = kv::KvOp::kRemove, .key = bytes("x")}, kMillisecond);
  wait(100 * kMicrosecond);
  const std::uint64_t skipped = put("k", "1");
  const std::uint64_t in_same_batch = read("k");
  wait(100 * kMicrosecond);
  const std::uint64_t in_next_batch = read("k");
  put("k", "2");
  ASSERT_EQ(end_of(lost).status, CommandStatus::kOutcomeUnknown);
  lossy_->set({});
  EXPECT_EQ(end_of(skipped).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(in_same_batch).reply, "1");
  EXPECT_EQ(end_of(in_next_batch).reply, "1");
  EXPECT_GT(count(ClientCounter::kReordered), 0U);
}

TEST_P(ClientStreamsTest, APositionedReadDoesNotWaitForAWriteThatWasGivenUp) {
  start_with_local_replica();
  const std::uint64_t lost = submit({.op = kv::KvOp::kRemove, .key = bytes("k")}, 1);
  ASSERT_EQ(end_of(lost).status, CommandStatus::kOutcomeUnknown);
  const std::uint64_t before = read("k");
  put("k", "1");
  EXPECT_EQ(end_of(before).reply, "0");
  EXPECT_EQ(count(ClientCounter::kReadsPositioned), 1U);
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

/// Several streams share a few sessions, and read and increment counters over a faulty network.
/// Pass
/// --gtest_repeat and --gtest_shuffle to try further seeds.
class SeededStreamsTest : public ClientStreamsTest {
 protected:
  static constexpr std::uint32_t kStreams = 5;
  static constexpr std::uint32_t kSessions = 3;
  static constexpr std::uint32_t kCounters = 6;
  static constexpr std::size_t kOperations = 1'500;

  struct Stream {
    SessionHandle session{};
    std::vector<std::uint64_t> writes;  // their tags
  };

  SeededStreamsTest() {
    options_.ordered_streams = options_.streams = kStreams;
    options_.batch_commands = 8;
  }

  void expect_sequential_history(double loss) {
    SCOPED_TRACE("seed " + std::to_string(seed_));
    while (sessions_.size() < kSessions) sessions_.push_back(*client_->open_session(32));
    ASSERT_TRUE(run_until([&] { return client_->session_ready(sessions_.back()); }));
    for (std::uint32_t counter = 0; counter < kCounters; ++counter) {
      end_of(put(std::to_string(counter), "0"));
    }
    lossy_->set({.loss = loss, .duplicate = 0.05, .reorder = 0.2});
    while (operations_.size() < kOperations) {
      const std::uint32_t stream = below(kStreams);
      for (std::uint32_t left = below(6); left != 0; --left) try_operation(stream);
      if (below(50) == 0) local().stopped = below(4) == 0;
      wait(below(8) * kTurn);
    }
    local().stopped = false;
    ASSERT_TRUE(all_ended());
    ASSERT_NO_FATAL_FAILURE(check_completions());
    StreamHistory history;
    for (const auto& [tag, operation] : operations_) history.add(operation);
    EXPECT_EQ(history.replay(), "");
    expect_reads_reflect_their_instances();
    expect_replicas_equal();
  }

 private:
  std::uint32_t below(std::uint32_t bound) { return random_() % bound; }

  void try_operation(std::uint32_t index) {
    Stream& stream = streams_[index];
    std::erase_if(stream.writes, [&](std::uint64_t tag) { return ended_.contains(tag); });
    if (stream.writes.empty()) stream.session = sessions_[below(kSessions)];
    const StreamHistory::Operation operation{.stream = index,
                                             .counter = below(kCounters),
                                             .is_increment = below(3) == 0,
                                             .submitted = order_.size()};
    const std::string key = std::to_string(operation.counter);
    kv::KvRequest request{.op = kv::KvOp::kRead, .key = bytes(key)};
    if (operation.is_increment)
      request = {.op = kv::KvOp::kIncrement, .key = bytes(key), .first = 1};
    std::span<std::byte> body;
    if (client_->submit(stream.session, kKv, operation.is_increment ? 0 : kReadOnly,
                        kv::body_bytes(request), ++tag_, now_, body, 0,
                        index) != SubmitOutcome::kAccepted) {
      return;
    }
    kv::encode(request, body);
    operations_[tag_] = operation;
    if (operation.is_increment) stream.writes.push_back(tag_);
  }

  /// All must succeed, and the reads of a stream must complete in order. Notes their results.
  void check_completions() {
    std::array<std::uint64_t, kStreams> last_reads{};
    for (std::size_t i = 0; i < order_.size(); ++i) {
      const std::uint64_t tag = order_[i];
      if (!operations_.contains(tag)) continue;
      StreamHistory::Operation& operation = operations_[tag];
      const Ended& ended = ended_[tag];
      ASSERT_EQ(ended.status, CommandStatus::kOk) << "tag " << tag;
      operation.completed = i;
      if (operation.is_increment) {
        operation.value = kv::decode_integer(bytes(ended.reply));
      } else {
        operation.value = std::stoll(ended.reply);
        ASSERT_LT(std::exchange(last_reads[operation.stream], tag), tag);
      }
    }
  }

  /// The first increment that a read has missed must lie beyond the read's Completion::as_of.
  void expect_reads_reflect_their_instances() {
    std::map<std::pair<std::uint32_t, std::int64_t>, consensus::Instance> written_by;
    for (const auto& [tag, write] : operations_) {
      if (write.is_increment) written_by[{write.counter, write.value}] = ended_[tag].as_of;
    }
    for (const auto& [tag, each] : operations_) {
      const consensus::Instance missed = written_by[{each.counter, each.value + 1}];
      if (each.is_increment || missed == consensus::Instance{}) continue;
      ASSERT_LT(raw(ended_[tag].as_of), raw(missed)) << "tag " << tag;
    }
  }

  const std::uint32_t seed_ =
      GTEST_FLAG_GET(shuffle) ? testing::UnitTest::GetInstance()->random_seed() : 1;
  std::mt19937 random_{seed_};
  std::vector<SessionHandle> sessions_;
  std::array<Stream, kStreams> streams_;
  std::map<std::uint64_t, StreamHistory::Operation> operations_;  // by tag
};
INSTANTIATE_TEST_SUITE_P(Replicated, SeededStreamsTest, testing::Values(false));

// Nothing is lost, because only one reply can answer a positioned read.
TEST_P(SeededStreamsTest, PositionedReadsMatchASequentialModel) {
  start_with_local_replica();
  expect_sequential_history(0);
  EXPECT_GT(count(ClientCounter::kReadsPositioned), kOperations / 10);
  EXPECT_GT(count(ClientCounter::kReadsByIndex), 0U);
}

TEST_P(SeededStreamsTest, ReadsByIndexMatchASequentialModel) {
  start();
  expect_sequential_history(0.03);
  EXPECT_GT(count(ClientCounter::kReadsByIndex), kOperations / 10);
}

TEST_P(SeededStreamsTest, OrderedReadsMatchASequentialModel) {
  options_.reads = Reads::kOrdered;
  start();
  expect_sequential_history(0.03);
}

}  // namespace
}  // namespace annulus::statemachine
