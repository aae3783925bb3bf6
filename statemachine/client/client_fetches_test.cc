// Replies that fit no stream, from the service to the client.
#include <random>

#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

constexpr std::size_t kLongValueBytes = 2U << 20U;

class ClientFetchTest : public ClientTest {
 protected:
  ClientFetchTest()
      : ClientTest({.sessions_max = 64, .segment_bytes = 1U << 20U, .segments_max = 256}) {}

  std::string random_value(std::size_t size = kLongValueBytes) {
    std::string value(size, '\0');
    for (std::size_t i = 0; i < size; i += 61) value[i] = static_cast<char>(random_());
    return value;
  }
  std::string put_long(const std::string& key) {
    std::string value = random_value();
    EXPECT_EQ(end_of(put(key, value)).status, CommandStatus::kOk);
    return value;
  }
  std::uint64_t read_many(const std::string& key, std::size_t times) {
    const std::vector<kv::Bytes> items(times, bytes(key));
    return submit({.op = kv::KvOp::kReadMany, .items = items});
  }
  std::uint64_t offered_by(std::size_t replica) {
    return replicas_[replica]->engine().counters()[WorkerCounter::kRepliesOffered].get();
  }
  /// Runs until the client has an offer that it does not fetch yet.
  void await_offer() {
    has_room_ = was_asked_ = false;
    ASSERT_TRUE(run_until([this] { return was_asked_; }));
  }
  bool has_room_for(std::uint64_t /*tag*/, std::uint64_t /*bytes*/) override {
    was_asked_ = true;
    return has_room_;
  }

  bool has_room_ = true;
  bool was_asked_ = false;
  std::mt19937_64 random_{1};
};

INSTANTIATE_TEST_SUITE_P(Modes, ClientFetchTest, testing::Bool(), [](const auto& parameter) {
  return parameter.param ? "ClientServer" : "Replicated";
});

TEST_P(ClientFetchTest, LongAndShortRepliesOfOneBatchAllArrive) {
  start();
  const std::string first = put_long("a");
  const std::string second = put_long("b");
  end_of(put("short", "v"));
  const std::array tags{read("short"), read("a"), read("b"), read("a"), read("short")};
  const std::array<std::string, 5> wanted{"v", first, second, first, "v"};
  for (std::size_t i = 0; i < tags.size(); ++i)
    EXPECT_TRUE(end_of(tags[i]).reply == wanted[i]) << i;
  EXPECT_EQ(count(ClientCounter::kRepliesFetched), 3u);
  EXPECT_EQ(count(ClientCounter::kFetchesRetried), 0u);
  expect_replicas_equal();
}

TEST_P(ClientFetchTest, AReplyThatTheUserHasNoRoomForHoldsUpNoOtherSession) {
  options_.admits_by_cost = true;
  start();
  put_long("long");
  ASSERT_EQ(end_of(read_many("long", 9)).status, CommandStatus::kOk);
  read_many("long", 9);
  await_offer();
  session_ = *client_->open_session(8);
  const Nanos begun = now_;
  EXPECT_EQ(end_of(read("missing")).status, CommandStatus::kNotFound);
  EXPECT_LT(now_ - begun, 500 * kMillisecond);
}

TEST_P(ClientFetchTest, TheLimitHoldsExactly) {
  start();
  const std::size_t each = kLongReplyBytesMax / 32 - sizeof(u32le);
  end_of(put("k", random_value(each)));
  EXPECT_EQ(end_of(read_many("k", 32)).reply.size(), kLongReplyBytesMax);
  end_of(submit({.op = kv::KvOp::kAppend, .key = bytes("k"), .value = bytes("x")}));
  EXPECT_EQ(end_of(read_many("k", 32)).status, CommandStatus::kTooLarge);
}

TEST_P(ClientFetchTest, WriteIsExecutedOnceThroughLossDuplicationAndReordering) {
  start();
  const std::string value = put_long("k");
  lossy_->set({.loss = 0.05, .duplicate = 0.1, .reorder = 0.1});
  const Ended removed = end_of(submit({.op = kv::KvOp::kReadAndRemove, .key = bytes("k")}));
  lossy_->set({});
  EXPECT_EQ(removed.status, CommandStatus::kOk);
  EXPECT_TRUE(removed.reply == value);
  expect_replicas_equal();
}

TEST_P(ClientFetchTest, OtherSessionsDoNotWaitForIt) {
  start();
  const std::string value = put_long("k");
  const std::uint64_t tag = read("k");
  await_offer();
  session_ = *client_->open_session(1);
  for (std::uint32_t i = 0; i < 3 * options_.batches_in_flight; ++i) end_of(increment("n"));
  EXPECT_FALSE(ended_.contains(tag));
  has_room_ = true;
  EXPECT_TRUE(end_of(tag).reply == value);
  EXPECT_EQ(count(ClientCounter::kFetchesRetried), 0u);
}

TEST_P(ClientFetchTest, ReplyThatIsNeverWantedEndsAtTheDeadline) {
  start();
  put_long("k");
  const std::uint64_t tag =
      submit({.op = kv::KvOp::kRead, .key = bytes("k")}, 1'100 * kMillisecond);
  await_offer();
  EXPECT_EQ(end_of(tag).status, CommandStatus::kOutcomeUnknown);
  EXPECT_EQ(client_->outstanding(), 0u);
}

TEST_P(ClientFetchTest, ReplicasThatTakeLongAreAskedOnceEach) {
  start();
  end_of(put("k", "v"));
  for (auto& replica : replicas_) replica->stopped = true;
  const std::uint64_t tag = read("k");
  run_until([] { return false; }, 400 * kMillisecond);
  EXPECT_EQ(count(consensus::ProposerCounter::kQueries), GetParam() ? 1u : 2u);
  EXPECT_EQ(count(ClientCounter::kReordered), 0u);
  for (auto& replica : replicas_) replica->stopped = false;
  EXPECT_EQ(end_of(tag).reply, "v");
}

class ReplicatedFetchTest : public ClientFetchTest {};
INSTANTIATE_TEST_SUITE_P(Replicated, ReplicatedFetchTest, testing::Values(false));

TEST_P(ReplicatedFetchTest, AnotherReplicaGivesTheReplyToAWriteWhoseReplierDies) {
  start();
  const std::string value = put_long("k");
  const std::uint64_t tag = submit({.op = kv::KvOp::kReadAndRemove, .key = bytes("k")});
  await_offer();
  ASSERT_EQ(offered_by(0) + offered_by(1), 1u);
  replicas_[offered_by(0) == 1 ? 0 : 1]->stopped = true;
  has_room_ = true;
  const Ended removed = end_of(tag);
  EXPECT_EQ(removed.status, CommandStatus::kOk) << "a second execution would find nothing";
  EXPECT_TRUE(removed.reply == value);
  EXPECT_EQ(count(ClientCounter::kFetchesRetried), 1u);
}

TEST_P(ReplicatedFetchTest, AllRepliesOfADeadReplicaAreAskedForAgainTogether) {
  start();
  const std::string value = put_long("k");
  std::array<std::uint64_t, 16> tags{};
  for (std::uint64_t& tag : tags) tag = read("k");
  await_offer();
  ASSERT_TRUE(run_until([&] { return offered_by(0) + offered_by(1) == tags.size(); }));
  ASSERT_EQ(offered_by(0) * offered_by(1), 0u);
  for (int i = 0; i < 100; ++i) turn();
  replicas_[offered_by(0) != 0 ? 0 : 1]->stopped = true;
  has_room_ = true;
  EXPECT_TRUE(all_ended(3 * kSecond));
  for (const std::uint64_t tag : tags) EXPECT_TRUE(end_of(tag).reply == value) << tag;
}

TEST_P(ReplicatedFetchTest, FindingItsReplierDeadDoesNotUseUpTheTimeOfAWrite) {
  start();
  const std::string value = put_long("k");
  const std::uint64_t tag = submit({.op = kv::KvOp::kReadAndRemove, .key = bytes("k")}, kSecond);
  await_offer();
  replicas_[offered_by(0) == 1 ? 0 : 1]->stopped = true;
  has_room_ = true;
  EXPECT_TRUE(end_of(tag).reply == value);
}

TEST_P(ReplicatedFetchTest, ReadWithoutAPlaceInTheOrderIsFetchedToo) {
  options_.reads = Reads::kIndex;
  start();
  const std::string value = put_long("k");
  EXPECT_TRUE(end_of(read("k")).reply == value);
  EXPECT_EQ(count(ClientCounter::kReadsByIndex), 1u);
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(read("k")).reply, "v");
}

}  // namespace
}  // namespace annulus::statemachine
