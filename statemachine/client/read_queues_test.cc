// The memory that queued reads take. client_streams_test.cc tests their order.
#include "statemachine/client/read_queues.h"

#include <gtest/gtest.h>

#include <vector>

#include "dataplane/local/local_transport.h"

namespace annulus::statemachine {
namespace {

class ReadQueuesTest : public testing::Test, public CompletionSink {
 protected:
  /// The queue is full with an answer that waits for the first read.
  ReadQueuesTest() {
    answer(second_, 5, std::vector<std::byte>(64U << 20U));
    EXPECT_TRUE(completions_.empty());
    EXPECT_TRUE(queues_.is_full());
  }

  ReadTicket ask() {
    context_.admission.charge({});
    queues_.add({.deadline = kSecond}, 1, kReadOnly, 0);
    ReadQueues::Stream& stream = queues_.stream(0);
    queues_.on_sent(stream, ReadQueues::State::kAsked);
    return queues_.at(stream.last).command.read;
  }
  void answer(ReadTicket read, std::uint64_t position, std::span<const std::byte> reply = {}) {
    queues_.on_answer(read, {CommandStatus::kOk, reply, position}, 0, completions_);
  }
  void on_completions(std::span<const Completion>, Nanos) override {}

  const std::vector<dataplane::Endpoint> endpoints_{{1, 1}};
  dataplane::LocalSwitch switch_{endpoints_, {}};
  ClientContext context_{{.ordered_streams = 1}, {}, switch_.transport(0), *this, nullptr};
  ReadQueues queues_{context_, {}};
  std::vector<Completion> completions_;
  const ReadTicket first_ = ask();
  const ReadTicket second_ = ask();
};

TEST_F(ReadQueuesTest, AHeldAnswerTakesNoMemoryOnceItHasCompleted) {
  answer(first_, 5);
  EXPECT_EQ(completions_.size(), 2U);
  EXPECT_FALSE(queues_.is_full());
  EXPECT_EQ(queues_.next_deadline(), kNever);
}

TEST_F(ReadQueuesTest, AHeldAnswerTakesNoMemoryOnceItIsDiscardedAsTooOld) {
  answer(first_, 7);
  EXPECT_EQ(completions_.size(), 1U);
  EXPECT_EQ(queues_.stream(0).unsent, second_.slot);
  EXPECT_FALSE(queues_.is_full());
}

TEST_F(ReadQueuesTest, AReadThatIsHandedBackIsSentAgainWithThoseBehindIt) {
  queues_.on_answer(first_, {.status = CommandStatus::kTryAgain, .reply = {}}, 0, completions_);
  EXPECT_TRUE(completions_.empty());
  EXPECT_EQ(queues_.stream(0).unsent, first_.slot);
  EXPECT_GT(queues_.stream(0).send_at, 0);
}

}  // namespace
}  // namespace annulus::statemachine
