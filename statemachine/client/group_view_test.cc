// How a client of two groups decides that one is down, and keeps a stream's reads in order.
#include "statemachine/client/group_view.h"

#include <gtest/gtest.h>

#include <memory>
#include <vector>

#include "dataplane/local/local_transport.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/client/read_queues.h"

namespace annulus::statemachine {
namespace {

class GroupViewTest : public testing::Test, public CompletionSink {
 protected:
  static constexpr consensus::PartitionMask kLower{0b0011};
  static constexpr consensus::PartitionMask kUpper{0b1100};

  static ClientOptions options() {
    ClientOptions made;
    made.deadline = 10 * kSecond;
    made.ordered_streams = 1;
    made.map = std::make_shared<PartitionMap>(4, std::vector<std::unique_ptr<Service>>(),
                                              std::vector<PartitionStarts>());
    return made;
  }
  static consensus::Configuration two_groups() {
    consensus::Configuration members;
    members.learners.push_back({consensus::NodeId{1}, {2, 1}, kLower});
    members.learners.push_back({consensus::NodeId{2}, {3, 1}, kUpper});
    return members;
  }
  /// Whether a read of that place completes with an older answer than the read before it.
  bool accepts_older_answer(std::uint32_t place) {
    ReadQueues queues(context_, {});
    ReadQueues::Stream& stream = queues.stream(0);
    for (const std::uint32_t each : {0U, place}) {
      PendingCommand command{.deadline = kSecond};
      command.place = static_cast<std::uint8_t>(each);
      context_.admission.charge({});
      queues.add(command, 1, kReadOnly, 0);
      queues.on_sent(stream, ReadQueues::State::kAsked);
    }
    std::vector<Completion> completions;
    for (const std::uint64_t position : {7, 5}) {
      queues.on_answer(queues.at(stream.first).command.read, {CommandStatus::kOk, {}, position}, 0,
                       completions);
    }
    return completions.size() == 2;
  }
  void on_completions(std::span<const Completion>, Nanos) override {}

  const std::vector<dataplane::Endpoint> endpoints_{{1, 1}};
  dataplane::LocalSwitch switch_{endpoints_, {}};
  ClientContext context_{options(), two_groups(), switch_.transport(0), *this, nullptr};
  GroupView& view_ = context_.groups;
};

TEST_F(GroupViewTest, ASilentGroupIsDownAsAWholeUntilItAnswers) {
  view_.on_asked(consensus::PartitionMask{0b0101}, 0);
  view_.on_heard(kLower);
  view_.on_asked(kUpper, 8 * kSecond);
  EXPECT_EQ(raw(view_.find_newly_down(false, 8 * kSecond)), 0U);
  EXPECT_EQ(view_.find_newly_down(false, 9 * kSecond), kUpper);
  view_.on_heard(kUpper);
  EXPECT_EQ(raw(view_.down()), 0U);
}

TEST_F(GroupViewTest, APauseOfTheClientDoesNotCountAsSilence) {
  view_.on_asked(kUpper, 0);
  EXPECT_EQ(raw(view_.find_newly_down(true, 60 * kSecond)), 0U);
  EXPECT_EQ(view_.find_newly_down(false, 69 * kSecond), kUpper);
}

TEST_F(GroupViewTest, OnlyAQuestionAboutOneGroupMayBeAnsweredOutOfOrder) {
  EXPECT_FALSE(accepts_older_answer(2));
  EXPECT_FALSE(accepts_older_answer(PartitionMap::kSeveral));
  EXPECT_TRUE(accepts_older_answer(PartitionMap::answered_by(2)));
}

TEST_F(GroupViewTest, ReadsAreCarriedUntilTheLastMergeHasEnded) {
  const auto carries = [this] {
    context_.groups.on_configuration();
    return context_.groups.carries_reads();
  };
  EXPECT_TRUE(carries());
  context_.configuration.merge = {.number = 1, .givers = kUpper, .takers = kLower};
  EXPECT_TRUE(carries());
  EXPECT_FALSE(context_.groups.is_divided());
  context_.configuration.merge = {.number = 1};
  context_.configuration.learners = {{consensus::NodeId{1}, {2, 1}, first_partitions(4)}};
  EXPECT_FALSE(carries());
}

TEST_F(GroupViewTest, TheCarriedReadsOfAStreamFollowTheSizeOfItsReplies) {
  ReadQueues queues(context_, {});
  ReadQueues::Stream& stream = queues.stream(0);
  const auto limit_after = [&](std::size_t reply_bytes) {
    context_.admission.charge({});
    queues.add({.deadline = kSecond}, 1, kReadOnly, 0);
    queues.on_sent(stream, ReadQueues::State::kAsked);
    const std::vector<std::byte> reply(reply_bytes);
    std::vector<Completion> completions;
    queues.on_answer(queues.at(stream.first).command.read, {CommandStatus::kOk, reply, 1}, 0,
                     completions);
    return stream.carried_max;
  };
  EXPECT_EQ(limit_after(100), 33U);
  EXPECT_EQ(limit_after(4'000'000), 8U);
  EXPECT_EQ(limit_after(100), 9U);
  EXPECT_EQ(limit_after(40'000'000), 1U);
}

}  // namespace
}  // namespace annulus::statemachine
