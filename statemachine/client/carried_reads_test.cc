// The reads of an ordered stream in a divided cluster (docs/internals/reads.md). The tests drive
// the parts of a client, and give the answers themselves, so that they decide which ones are late.
#include <gtest/gtest.h>

#include <bit>
#include <map>
#include <memory>
#include <vector>

#include "dataplane/local/local_transport.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/client/batch_timeouts.h"
#include "statemachine/client/long_reply_fetcher.h"
#include "statemachine/client/read_dispatcher.h"

namespace annulus::statemachine {
namespace {

class CarriedReadsTest : public testing::Test, public CompletionSink {
 protected:
  static constexpr consensus::PartitionMask kLower{0b0011};
  static constexpr consensus::PartitionMask kUpper{0b1100};
  // These have a bit for each replica of a group.
  static constexpr std::uint32_t kLowerReplicas = 0b000111;
  static constexpr std::uint32_t kUpperReplicas = 0b111000;
  static constexpr std::uint8_t kService = 1;

  CarriedReadsTest() {
    sessions_[raw(session_)].id = 1;
    sessions_[raw(session_)].state = SessionState::kReady;
    dispatcher_.poll(now_);
  }
  /// The switch refers to the batches that were sent, so it has to drop them first.
  ~CarriedReadsTest() override { switch_.clear(); }

  ClientOptions options() {
    ClientOptions made;
    made.epoch = 1;
    made.deadline = 60 * kSecond;
    made.reads = Reads::kIndex;
    made.ordered_streams = 1;
    made.local_replicas = {&local_};
    made.map = map_;
    return made;
  }
  consensus::Configuration two_groups() const {
    consensus::Configuration members;
    members.versions = consensus::Versions::at_level(consensus::kOldestServedLevel);
    members.acceptors.push_back({consensus::NodeId{1}, endpoints_[1]});
    for (std::uint32_t i = 2; i < 8; ++i) {
      members.learners.push_back({consensus::NodeId{i}, endpoints_[i], i < 5 ? kLower : kUpper});
    }
    return members;
  }
  void adopt_members() {
    context_.groups.on_configuration();
    sender_.positioned().choose_replica();
  }
  void finish_last_merge() {
    context_.configuration.merge = {.number = 1};
    context_.configuration.learners.resize(3);
    for (auto& learner : context_.configuration.learners) learner.partitions = first_partitions(4);
    adopt_members();
  }

  PendingCommand next_command() {
    completions_.on_submitted();
    context_.admission.charge({});
    return {++tag_, 0, now_, now_ + context_.options.deadline, raw(session_)};
  }
  /// Returns the tag of the read.
  std::uint64_t read(std::uint8_t partition = 0) {
    PendingCommand command = next_command();
    command.place = partition;
    queues_.add(command, kService, kReadOnly, 0);
    dispatcher_.on_read(0);
    return command.tag;
  }
  bool holds_back_write() { return dispatcher_.holds_back_write(0, session_, false); }
  void write() {
    ASSERT_FALSE(holds_back_write());
    ASSERT_TRUE(dispatcher_.make_room(0, command_bytes(0), now_));
    ClientSession& session = sessions_[raw(session_)];
    PendingCommand command = next_command();
    command.sequence = session.take_sequence();
    sender_.reads().on_ordered_submitted(0);
    sender_.builder().append({.session = session.id,
                              .sequence = command.sequence,
                              .acked_distance = session.acked_distance(command.sequence),
                              .service = kService},
                             command);
    dispatcher_.on_write(command, false);
  }
  PendingBatch& last_proposed() { return sender_.at(sender_.proposer().next_sequence() - 1); }
  PendingBatch& propose() {
    EXPECT_TRUE(sender_.flush(now_));
    return last_proposed();
  }
  /// Proposes the reads and a write behind them.
  PendingBatch& propose_reads(std::uint32_t reads) {
    for (std::uint32_t i = 0; i < reads; ++i) read();
    write();
    return propose();
  }
  PendingBatch* carrier_of(const PendingBatch& batch) {
    return sender_.positioned().find_carrier(batch.sequence);
  }
  void answer(PendingBatch& batch, std::uint32_t index) {
    completions_.finish(batch, index, CommandStatus::kOk, {}, now_);
    completions_.hand_over(now_);
  }
  void poll_after(Nanos time) { dispatcher_.poll(now_ += time); }
  void on_completions(std::span<const Completion> completions, Nanos) override {
    for (const Completion& each : completions) ended_[each.tag] = each.status;
  }

  /// They belong to the client, the acceptor, and three replicas of each group.
  const std::vector<dataplane::Endpoint> endpoints_{{1, 1}, {2, 1}, {3, 1}, {4, 1},
                                                    {5, 1}, {6, 1}, {7, 1}, {8, 1}};
  dataplane::LocalSwitch switch_{endpoints_, {}};
  /// The first replica is in the client's process. It is closed unless a test opens it.
  consensus::LocalReads local_{endpoints_[2]};
  const std::shared_ptr<PartitionMap> map_ = std::make_shared<PartitionMap>(
      4, std::vector<std::unique_ptr<Service>>(), std::vector<PartitionStarts>());
  ClientContext context_{options(), two_groups(), switch_.transport(0), *this,
                         std::make_unique<ReplyMerger>(*map_)};
  ClientSessions sessions_{context_};
  ReadQueues queues_{context_, {}};
  BatchSender sender_{context_, sessions_.all(), queues_};
  WriteFences fences_{context_, sessions_};
  CompletionQueue completions_{context_, sessions_, sender_, queues_, fences_};
  ReadDispatcher dispatcher_{context_, queues_, sender_, completions_};
  const SessionHandle session_ = *sessions_.open(64, 64);
  Nanos now_ = kSecond;
  std::uint64_t tag_ = 0;
  std::map<std::uint64_t, CommandStatus> ended_;
};

TEST_F(CarriedReadsTest, AWriteWaitsForReadsBeyondTheLimitInFlight) {
  propose_reads(queues_.stream(0).carried_max - 1);
  read();
  EXPECT_FALSE(holds_back_write());
  read();
  EXPECT_TRUE(holds_back_write());
}

TEST_F(CarriedReadsTest, AnsweredReadsDoNotCountAgainstTheLimit) {
  const std::uint32_t reads = queues_.stream(0).carried_max;
  PendingBatch* const carrier = carrier_of(propose_reads(reads));
  ASSERT_NE(carrier, nullptr);
  for (std::uint32_t i = 0; i < reads; ++i) answer(*carrier, i);
  for (std::uint32_t i = 0; i < queues_.stream(0).carried_max; ++i) read();
  EXPECT_FALSE(holds_back_write());
}

TEST_F(CarriedReadsTest, APipelineIsOrderedForASecondAfterGroupsAnsweredOutOfOrder) {
  ReadQueues::Stream& stream = queues_.stream(0);
  const auto answer_first = [&](std::uint64_t position) {
    completions_.finish_read(queues_.at(stream.first).command.read,
                             {CommandStatus::kOk, {}, position}, now_);
  };
  for (const std::uint8_t partition : {0, 2, 2}) read(partition);
  poll_after(0);
  EXPECT_EQ(sender_.proposer().outstanding(), 0U);
  answer_first(7);
  answer_first(5);
  poll_after(0);
  ASSERT_EQ(sender_.proposer().outstanding(), 1U);
  PendingBatch& ordered = last_proposed();
  ASSERT_EQ(ordered.count(), 2U);
  answer(ordered, 0);
  answer(ordered, 1);

  for (const std::uint8_t partition : {0, 2}) read(partition);
  poll_after(kSecond);
  EXPECT_EQ(stream.asked, 2U);
  EXPECT_EQ(sender_.proposer().outstanding(), 1U);
}

// Without a local replica, nobody else could be given the reads.
TEST_F(CarriedReadsTest, ARetryCarriesItsReadsAlsoAfterTheLastMerge) {
  PendingBatch& batch = propose_reads(1);
  finish_last_merge();
  ASSERT_FALSE(context_.groups.carries_reads());
  ASSERT_TRUE(sender_.reorder(batch, true, now_));
  const PendingBatch* const carrier = carrier_of(last_proposed());
  ASSERT_NE(carrier, nullptr);
  EXPECT_EQ(carrier->unanswered, 1U);
}

TEST_F(CarriedReadsTest, AReadIsNotGivenUpWhileARetryCarriesIt) {
  const std::uint64_t tag = read();
  write();
  ASSERT_TRUE(sender_.reorder(propose(), true, now_));
  poll_after(kSecond);
  poll_after(10 * kSecond);
  ASSERT_FALSE(ended_.contains(tag));
  answer(*carrier_of(last_proposed()), 0);
  EXPECT_EQ(ended_, (decltype(ended_){{tag, CommandStatus::kOk}}));
}

TEST_F(CarriedReadsTest, ABatchThatIsSentBackTakesTheLaterWritesOfItsSessionAlong) {
  PendingBatch& sent_back = propose_reads(0);
  propose_reads(1);
  write();
  sent_back.is_misrouted = true;
  LongCommandSender long_commands(context_, sessions_, sender_, completions_);
  LongReplyFetcher fetcher(context_, sender_, completions_, queues_);
  ReplyCollector replies(context_, sender_, completions_, long_commands, fetcher);
  BatchTimeouts(context_, sender_, completions_, replies).retry_unanswered(now_);
  ASSERT_EQ(sender_.proposer().outstanding(), 3U);
  for (std::uint64_t i = 0; i < 3; ++i) {
    const PendingBatch& retry = sender_.at(sender_.proposer().next_sequence() - 3 + i);
    EXPECT_TRUE(retry.reordered);
    EXPECT_EQ(retry.commands[0].sequence, i + 1);
  }
}

// A fetch has its read at index 0, where the batch has another one.
TEST_F(CarriedReadsTest, TheEndOfAFetchKeepsThePartialAnswerOfAnotherRead) {
  PendingBatch* const carrier = carrier_of(propose_reads(2));
  ASSERT_NE(carrier, nullptr);
  const ReplyMerger::Place first{carrier->sequence, 0};
  ASSERT_FALSE(context_.merger->add(first, kService, {}, consensus::Instance{1},
                                    {kLower, CommandStatus::kOk, {}}));
  // A replica makes an offer without a ticket if it has no memory for the reply.
  const ReceivedOffer offer{.replica = endpoints_[5]};
  const std::span<const std::byte> bytes = std::as_bytes(std::span{&offer, 1});
  ReplyMerger::Command offered;
  offered.parts.push_back({kUpper, kOfferedPart, {bytes.begin(), bytes.end()}});
  LongReplyFetcher fetcher(context_, sender_, completions_, queues_);
  fetcher.add(*carrier, 1, std::move(offered), now_);
  for (int i = 0; i < 3; ++i) fetcher.poll(now_);
  ASSERT_TRUE(fetcher.empty());
  EXPECT_EQ(context_.merger->answered(first), kLower);
}

TEST_F(CarriedReadsTest, TwoReplicasOfEachGroupAnswerAndAllDuringASplit) {
  const std::uint32_t repliers = propose_reads(1).repliers;
  EXPECT_EQ(std::popcount(repliers & kLowerReplicas), 2);
  EXPECT_EQ(std::popcount(repliers & kUpperReplicas), 2);
  auto& learners = context_.configuration.learners;
  learners[0].keeps = learners[1].keeps = consensus::PartitionMask{0b0001};
  learners[2].keeps = consensus::PartitionMask{0b0010};
  adopt_members();
  EXPECT_EQ(propose_reads(1).repliers, kLowerReplicas | kUpperReplicas);
}

}  // namespace
}  // namespace annulus::statemachine
