// Reads that take no place in the order, from the client's side.
#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

class ClientReadsTest : public ClientTest {
 protected:
  void start_reading(std::uint32_t streams = 8) {
    options_.reads = Reads::kIndex;
    options_.streams = streams;
    start();
  }
  void start_ordering() {
    options_.streams = 8;
    start();
  }
  std::uint64_t on_stream(std::uint32_t stream, const kv::KvRequest& request,
                          std::uint8_t read = kReadOnly) {
    const std::uint64_t tag = ++tag_;
    EXPECT_TRUE(run_until([&] {
      std::span<std::byte> body;
      const std::uint8_t flags = kv::read_only(request.op) ? read : 0;
      const auto outcome = client_->submit(session_, kKv, flags, kv::body_bytes(request), tag, now_,
                                           body, 0, stream);
      if (outcome == SubmitOutcome::kAccepted) kv::encode(request, body);
      return outcome == SubmitOutcome::kAccepted;
    }));
    return tag;
  }
  std::uint64_t read_stale(const std::string& key, std::uint32_t stream = 0) {
    return on_stream(stream, {.op = kv::KvOp::kRead, .key = bytes(key)}, kStaleRead);
  }
  std::uint64_t executed() const { return raw(replicas_[0]->engine().executed()); }
  std::uint64_t reads_at(int replica) const {
    return replicas_[replica]->engine().counters()[WorkerCounter::kReads].get();
  }
};

INSTANTIATE_TEST_SUITE_P(Modes, ClientReadsTest, testing::Values(false),
                         [](const auto&) { return "Replicated"; });

TEST_P(ClientReadsTest, TakeNoPlaceInTheOrderAndAreSpreadOverReplicas) {
  start_reading();
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
  const std::uint64_t before = executed();
  for (int i = 0; i < 100; ++i) EXPECT_EQ(end_of(read("k")).reply, "v");
  EXPECT_EQ(executed(), before);
  EXPECT_EQ(count(ClientCounter::kReadsByIndex), 100u);
  EXPECT_EQ(reads_at(0), 50u);
  EXPECT_EQ(reads_at(1), 50u);
  expect_replicas_equal();
}

TEST_P(ClientReadsTest, SeeTheWritesOfTheirStreamBeforeThemAndNoneAfter) {
  start_reading();
  for (int i = 0; i < 300; ++i) {
    const std::string latest = std::to_string(i);
    put("k", latest);
    if (i % 2 == 0) {  // else the reads are ordered
      ASSERT_TRUE(all_ended());
    }
    std::vector<std::uint64_t> reads;
    for (int r = 0; r < 3; ++r) {
      reads.push_back(read("k"));
      for (int turns = i % (3 + r); turns > 0; --turns) turn();
    }
    put("k", "later");
    for (const std::uint64_t tag : reads) ASSERT_EQ(end_of(tag).reply, latest) << i;
  }
  EXPECT_GE(count(ClientCounter::kReadsByIndex), 450u);
  expect_replicas_equal();
}

TEST_P(ClientReadsTest, DoNotWaitForWritesOfOtherStreams) {
  start_reading();
  end_of(put("k", "v"));
  const std::uint64_t before = count(ClientCounter::kReadsByIndex);
  on_stream(1, {.op = kv::KvOp::kPut, .key = bytes("k"), .value = bytes("w")});
  on_stream(2, {.op = kv::KvOp::kRead, .key = bytes("k")});
  const auto own = on_stream(1, {.op = kv::KvOp::kRead, .key = bytes("k")});
  EXPECT_EQ(end_of(own).reply, "w");
  ASSERT_TRUE(all_ended());
  EXPECT_EQ(count(ClientCounter::kReadsByIndex), before + 1);
}

TEST_P(ClientReadsTest, SeeWhatWasAnsweredToOthersThroughLoss) {
  start_reading();
  lossy_->set({.loss = 0.05, .duplicate = 0.05, .reorder = 0.1});
  for (std::uint32_t i = 0; i < 300; ++i) {
    const std::string value = std::to_string(i);
    end_of(on_stream(1, {.op = kv::KvOp::kPut, .key = bytes("k"), .value = bytes(value)}));
    ASSERT_EQ(end_of(on_stream(2 + i % 3, {.op = kv::KvOp::kRead, .key = bytes("k")})).reply,
              value);
  }
  EXPECT_GT(count(ClientCounter::kReadsByIndex), 200u);
}

TEST_P(ClientReadsTest, DeadReplicaCostsNoOutcome) {
  start_reading();
  end_of(put("k", "v"));
  replicas_[1]->stopped = true;
  std::vector<std::uint64_t> reads;
  for (int i = 0; i < 500; ++i) reads.push_back(read("k"));
  ASSERT_TRUE(all_ended(kSecond));
  for (const std::uint64_t tag : reads) EXPECT_EQ(ended_[tag].reply, "v");
}

/// As those of a release that does not know such reads.
TEST_P(ClientReadsTest, AreOrderedWhereNoReplicaServesThem) {
  start_reading();
  end_of(put("k", "v"));
  lossy_->set({.unknown_type = static_cast<std::uint8_t>(consensus::MessageType::kRead)});
  for (int i = 0; i < 50; ++i) EXPECT_EQ(end_of(read("k")).reply, "v");
  EXPECT_GT(count(ClientCounter::kReadsReordered), 0u);
  EXPECT_LT(count(ClientCounter::kReadsReordered), 10u) << "it learns that";
}

TEST_P(ClientReadsTest, EndByTheirDeadlineWhereNobodyAnswers) {
  start_reading();
  lossy_->set({.loss = 1});
  const auto tag = submit({.op = kv::KvOp::kRead, .key = bytes("k")}, 50 * kMillisecond);
  const Nanos before = now_;
  EXPECT_EQ(end_of(tag).status, CommandStatus::kOutcomeUnknown);
  EXPECT_LT(now_ - before, 60 * kMillisecond);
  lossy_->set({});
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(read("k")).reply, "v");
}

// --- Reads that may be stale

TEST_P(ClientReadsTest, StaleOnesAreAnsweredWhileNoMajorityOfTheAcceptorsLives) {
  start_ordering();
  end_of(put("k", "v"));
  acceptors_alive_ = 1;
  std::vector<std::uint64_t> hang;
  for (int i = 0; i < 5; ++i) hang.push_back(on_stream(1, {.op = kv::KvOp::kCount}));
  // More than a session has outstanding: they have no number in it.
  for (int i = 0; i < 1'000; ++i) {
    const Nanos before = now_;
    const Ended end = end_of(read_stale("k"));
    ASSERT_EQ(end.reply, "v");
    ASSERT_GE(raw(end.stale_as_of), 1u);
    ASSERT_LT(now_ - before, 20 * kMillisecond);
    if (i == 500) replicas_[0]->stopped = true;
  }
  EXPECT_EQ(count(ClientCounter::kStaleReads), 1'000u);
  for (const std::uint64_t tag : hang) EXPECT_FALSE(ended_.contains(tag));
  acceptors_alive_ = 3;
  EXPECT_TRUE(all_ended());
}

/// Though replicas stand still for a while, and are behind when they go on.
TEST_P(ClientReadsTest, StaleOnesSeeTheWritesOfTheirStreamAndDoNotGoBack) {
  start_ordering();
  std::uint64_t written = 0;
  std::uint64_t seen_last = 0;
  for (int round = 0; round < 20; ++round) {
    PolledReplica& behind = *replicas_[round % 2];
    behind.stopped = true;
    for (int i = 0; i < 200; ++i) {
      const std::string value = std::to_string(++written);
      on_stream(1, {.op = kv::KvOp::kPut, .key = bytes("k"), .value = bytes(value)});
      for (int turns = 0; turns < 5; ++turns) turn();
    }
    ASSERT_TRUE(all_ended());
    behind.stopped = false;
    for (int i = 0; i < 4; ++i) {
      ASSERT_EQ(end_of(read_stale("k", 1)).reply, std::to_string(written));
      const std::uint64_t seen = std::stoull(end_of(read_stale("k", 2)).reply);
      ASSERT_GE(seen, seen_last);
      seen_last = seen;
    }
  }
  EXPECT_EQ(count(ClientCounter::kStaleReads), 160u);
}

TEST_P(ClientReadsTest, StaleOneAfterAWriteWithoutAnAnswerIsOrderedBehindIt) {
  start_ordering();
  put("k", "v");
  const Ended end = end_of(read_stale("k"));
  EXPECT_EQ(end.reply, "v");
  EXPECT_EQ(end.stale_as_of, consensus::Instance{});
}

/// As those of a release that does not know them.
TEST_P(ClientReadsTest, StaleOnesAreOrderedWhereNoReplicaServesThem) {
  start_ordering();
  end_of(put("k", "v"));
  lossy_->set({.unknown_type = static_cast<std::uint8_t>(consensus::MessageType::kStaleRead)});
  for (int i = 0; i < 50; ++i) {
    const Ended end = end_of(read_stale("k"));
    EXPECT_EQ(end.reply, "v");
    EXPECT_EQ(end.stale_as_of, consensus::Instance{});
  }
  EXPECT_LT(count(ClientCounter::kReadsReordered), 10u) << "it learns that";
}

TEST_P(ClientReadsTest, StaleOnesEndByTheirDeadlineWhereNobodyAnswers) {
  start_ordering();
  end_of(put("k", "v"));
  EXPECT_EQ(end_of(read_stale("k")).reply, "v");
  for (auto& replica : replicas_) replica->stopped = true;
  const auto tag = read_stale("k");
  const Nanos before = now_;
  EXPECT_EQ(end_of(tag).status, CommandStatus::kOutcomeUnknown);
  EXPECT_LE(now_ - before, options_.deadline + kMillisecond);
  for (auto& replica : replicas_) replica->stopped = false;
  EXPECT_EQ(end_of(read_stale("k")).reply, "v");
}

/// It answers the first question, though its client asked others meanwhile, for all that its stream
/// had seen by then.
TEST_P(ClientReadsTest, StaleOneAnsweredLateDoesNotPassForTheLatestState) {
  options_.reorders_reads = true;
  start_ordering();
  end_of(put("k", "v"));
  end_of(put("long", std::string(20'000, 'x')));
  EXPECT_EQ(end_of(read_stale("k", 1)).reply, "v");
  replicas_[0]->stopped = true;
  std::uint64_t late = 0;
  for (int i = 0; i < 10 && late == 0; ++i) {
    const std::uint64_t tag = read_stale("k", 1);
    for (int turns = 0; turns < 20; ++turns) turn();
    if (!ended_.contains(tag)) late = tag;
  }
  ASSERT_NE(late, 0u) << "none went to the replica that stands still";
  lossy_->set({.unknown_type = static_cast<std::uint8_t>(consensus::MessageType::kStaleRead)});
  end_of(on_stream(1, {.op = kv::KvOp::kPut, .key = bytes("k"), .value = bytes("w")}));
  // Its answer takes several frames, none of which tells as of when it is.
  end_of(on_stream(1, {.op = kv::KvOp::kRead, .key = bytes("long")}));
  for (const Nanos end = now_ + 20 * kMillisecond; now_ < end;) turn();
  ASSERT_FALSE(ended_.contains(late));
  replicas_[0]->stopped = false;
  const Ended end = end_of(late);
  EXPECT_NE(end.stale_as_of, consensus::Instance{}) << end.reply;
}

}  // namespace
}  // namespace annulus::statemachine
