// What the coordinator and the other voters add to the trace of a batch.
#include "consensus/acceptor/trace_witness.h"

#include <gtest/gtest.h>

#include "consensus/wire/trace_messages.h"
#include "tests/support/acceptor_fixture.h"

namespace annulus::support {
namespace {

class TraceWitnessTest : public AcceptorTest {
 protected:
  static constexpr Nanos kUs = kMicrosecond;

  TraceWitnessTest() {
    configuration_ = configuration(5);
    route_ = Route(configuration_, 0);
  }
  /// Starts acceptor `self`, which accepts the first instance and takes so long to write it.
  void accept_and_write(std::uint32_t self, Nanos write) {
    constexpr std::uint64_t kSpace = 1U << 30U;
    self_ = self;
    acceptor_ =
        std::make_unique<Acceptor>(configuration_, self, AcceptorOptions{.durable = true}, pool_);
    acceptor_->restore({});
    acceptor_->on_durable({.space = kSpace}, now_, effects_);
    propose(at(1), frames_.content(1));
    ASSERT_FALSE(effects_.keeps().empty());
    now_ += write;
    acceptor_->on_durable({effects_.keeps().back().number, kSpace}, now_, effects_);
  }
  /// The coordinator proposes the batch after `waited`, and decides it after a further `vote`.
  void coordinate(Nanos waited, Nanos vote) {
    const Nanos submitted_at = now_ - waited;
    accept_and_write(0, vote);
    acceptor_->window().note_decision(at(1), submitted_at, just(0) | just(1) | just(2), now_);
  }
  /// Gives the trace to the acceptor, and replaces it by the one that the acceptor sends on.
  void witness() {
    effects_.clear();
    TraceWitness role(configuration_, self_, acceptor_->window(), /*has_log=*/true);
    role.on_frame(frames_.frame(learner_id(0), MessageType::kTrace, trace_), now_, effects_);
    trace_ = message_of<Trace>(*sent(effects_, MessageType::kTrace).at(0));
  }

  std::uint32_t self_ = 0;
  Trace trace_{.instance = 1U, .total_ns = 10'000 * kUs, .step = TraceStep::kCoordinator};
};

TEST_F(TraceWitnessTest, TheSlowestWriteOfTheVotersCounts) {
  coordinate(0, 300 * kUs);
  witness();
  EXPECT_EQ(trace_.part(TracePart::kLog), 300 * kUs);
  accept_and_write(1, 900 * kUs);
  witness();
  accept_and_write(2, 200 * kUs);
  witness();
  EXPECT_EQ(trace_.step, TraceStep::kDone);
  EXPECT_EQ(trace_.part(TracePart::kLog), 900 * kUs);
}

TEST_F(TraceWitnessTest, ABatchThatWaitsToBeProposedIsQueued) {
  trace_.set(TracePart::kVote, 500 * kUs);
  trace_.set(TracePart::kQueue, 40 * kUs);
  coordinate(3'000 * kUs, 500 * kUs);
  witness();
  EXPECT_EQ(trace_.part(TracePart::kQueue), 3'040 * kUs);
  EXPECT_EQ(trace_.part(TracePart::kVote), 500 * kUs);
}

TEST_F(TraceWitnessTest, ABatchThatWaitsAtTheReplicaAfterItsDecisionIsQueued) {
  trace_.set(TracePart::kVote, 700 * kUs);
  coordinate(0, 500 * kUs);
  witness();
  EXPECT_EQ(trace_.part(TracePart::kQueue), 200 * kUs);
  EXPECT_EQ(trace_.part(TracePart::kVote), 500 * kUs);
}

}  // namespace
}  // namespace annulus::support
