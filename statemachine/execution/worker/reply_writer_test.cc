// The two ways that a worker's replies take: to a client of its own process, or to the learner.
#include "statemachine/execution/worker/reply_writer.h"

#include <gtest/gtest.h>

#include "consensus/learner/local_replies.h"
#include "consensus/wire/port.h"
#include "dataplane/hash.h"
#include "statemachine/client/reply_assembly.h"
#include "tests/support/queue_device.h"

namespace annulus::statemachine {
namespace {

using consensus::Endpoint;

class ReplyWriterTest : public testing::Test {
 protected:
  static constexpr Endpoint kReplica{1, 1};
  static constexpr Endpoint kLocal{1, 2};
  static constexpr Endpoint kRemote{2, 2};
  static constexpr consensus::Instance kInstance{9};

  ReplyWriterTest() { local_.open(consensus::NodeId{4}, 3); }

  void reply(const Endpoint& to, std::size_t bytes = 8, bool is_stale = false) {
    writer_.begin({.to = to, .instance = kInstance, .stale = is_stale}, position_++);
    writer_.add(0, CommandStatus::kOk, std::vector<std::byte>(bytes, std::byte{7}));
    writer_.end_stream();
    ASSERT_TRUE(writer_.flush());
  }

  consensus::LocalReplies local_{
      {.cluster = 5, .replica = kReplica, .workers = 2, .clients = {kLocal}}};
  consensus::ReplyRings rings_{1'024, 2, &local_};
  WorkerCounters counters_;
  ReplyWriter writer_{{}, rings_, 1, counters_};
  std::uint64_t position_ = 0;
  support::DatagramQueue wire_;
  const std::unique_ptr<dataplane::Transport> transport_ =
      local_.add_to(std::make_unique<support::QueueDevice>(kLocal, wire_, wire_));
  const consensus::Configuration configuration_{};
  consensus::Port client_{*transport_, {.cluster = 5}, configuration_, 65'536};
};

TEST_F(ReplyWriterTest, ALocalClientGetsAWholeStreamAsOneFrameOfTheReplica) {
  reply(kLocal, 100'000);
  reply(kLocal, 8, true);
  EXPECT_EQ(rings_.size(), 0U);
  const std::span<consensus::Received> frames = client_.receive(0);
  ASSERT_EQ(frames.size(), 2U);
  EXPECT_EQ(frames[0].from, kReplica);
  EXPECT_EQ(frames[0].sender(), consensus::NodeId{4});
  EXPECT_EQ(frames[0].frame.header->config_epoch, 3U);
  EXPECT_EQ(frames[0].frame.payload.size(), sizeof(ReplyEntry) + 100'000);
  EXPECT_EQ(executed_for(consensus::message<consensus::Reply>(frames[0].frame),
                         frames[0].frame.payload.bytes()),
            kInstance);
  EXPECT_EQ(frames[1].type, consensus::MessageType::kStaleReply);
  EXPECT_EQ(consensus::message<consensus::StaleReply>(frames[1].frame).instance, raw(kInstance));
}

TEST_F(ReplyWriterTest, AStalledClientKeepsFewLongReplies) {
  for (int i = 0; i < 10; ++i) reply(kLocal, 1'000'000);
  EXPECT_EQ(counters_[WorkerCounter::kLocalReplyStreams].get(), 9U);
  EXPECT_NE(rings_.size(), 0U);
}

TEST_F(ReplyWriterTest, TheLearnerSendsToOtherClients) {
  reply(kRemote);
  EXPECT_EQ(rings_.size(), 1U);
  EXPECT_TRUE(client_.receive(0).empty());
}

TEST_F(ReplyWriterTest, LongRepliesShareFramesButAreNotCutAndComeWithTheirHash) {
  ReplyWriter writer({.frame_bytes_max = 65'000}, rings_, 0, counters_);
  writer.begin({.to = kRemote}, 0);
  for (std::uint32_t i = 0; i < 7; ++i) {
    writer.add(i, CommandStatus::kOk, std::vector<std::byte>(18'000, std::byte{7}));
  }
  writer.end_stream();
  ASSERT_TRUE(writer.flush());
  EXPECT_EQ(rings_.size(), 3U);
  for (; rings_.front() != nullptr; rings_.pop()) {
    const consensus::ReplyFrame& frame = *rings_.front();
    EXPECT_EQ(frame.message.fragment.count, 1U);
    EXPECT_EQ(frame.payload_hash, dataplane::hash_bytes(frame.payload.bytes()));
  }
}

TEST_F(ReplyWriterTest, AReplicaThatMustNotAnswerDoesNotAnswerLocally) {
  reply(kLocal);
  local_.close();
  reply(kLocal);
  EXPECT_EQ(rings_.size(), 1U);
  EXPECT_TRUE(client_.receive(0).empty());
}

TEST_F(ReplyWriterTest, AReplyDoesNotOvertakeTheHintsOfItsBatch) {
  rings_.hints().note_batch(position_);
  reply(kLocal);
  EXPECT_EQ(rings_.size(), 1U);
  reply(kLocal);
  EXPECT_EQ(rings_.size(), 1U);
}

TEST_F(ReplyWriterTest, AnOfferFollowsItsReplyThroughTheLearner) {
  reply(kLocal, kReplyBytesMax + 1);
  EXPECT_EQ(rings_.size(), 2U);
  reply(kLocal);
  EXPECT_EQ(client_.receive(0).size(), 1U);
}

TEST_F(ReplyWriterTest, AStalledClientGetsTheRestThroughTheLearner) {
  for (int i = 0; i < 1'000; ++i) reply(kLocal);
  std::size_t received = 0;
  while (const std::size_t count = client_.receive(0).size()) received += count;
  EXPECT_LT(received, 500U);
  EXPECT_EQ(received + rings_.size(), 1'000U);
}

TEST_F(ReplyWriterTest, AFrameFromTheNetworkStillNeedsItsHash) {
  reply(kLocal);
  const consensus::Received& first = client_.receive(0).front();
  std::vector<std::byte> bytes(first.head.bytes().begin(), first.head.bytes().end());
  bytes.insert(bytes.end(), first.frame.payload.bytes().begin(), first.frame.payload.bytes().end());
  wire_.push_back({kReplica, kLocal, bytes});
  EXPECT_TRUE(client_.receive(0).empty());
  EXPECT_EQ(client_.counters()[consensus::PortCounter::kDropBadPayloadHash].get(), 1U);
}

}  // namespace
}  // namespace annulus::statemachine
