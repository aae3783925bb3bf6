// A trace's way from a client through the members, and what replicas count of native clients.
#include <gtest/gtest.h>

#include <numeric>

#include "consensus/learner/native_clients.h"
#include "consensus/learner/trace_collector.h"
#include "consensus/proposer/client_reporter.h"
#include "tests/support/frames.h"

namespace annulus::support {
namespace {

class TracesTest : public ::testing::Test {
 protected:
  static constexpr Nanos kUs = kMicrosecond;
  static constexpr Nanos kArrival = 70 * kSecond;  // on the replica's clock
  static constexpr ValueId kBatch{kNoNode, 9, 4};

  TracesTest() {
    members_.versions = Versions::at_level(kNewestLevel);
    reporter_.on_reply(learner_id(0));
  }
  /// The times of these three count from kArrival, in microseconds.
  void deliver(Timeline::Kind kind, Nanos received, Nanos delivered) {
    collector_.on_delivered(
        kind, {.instance = at(7), .value = {kBatch}, .received = kArrival + received * kUs},
        kArrival + delivered * kUs);
  }
  void execute(std::uint32_t worker, Nanos began, Nanos ended) {
    workers_.timeline(worker).select(Timeline::key_of(kBatch.epoch, kBatch.sequence));
    workers_.timeline(worker).on_call(kArrival + began * kUs, kArrival + ended * kUs);
  }
  void send(Nanos when) { collector_.on_sent({.value = to_wire(kBatch)}, kArrival + when * kUs); }

  /// Returns the parts in microseconds of a batch that has left its client after 10 of `total`.
  std::vector<Nanos> parts(Nanos total, NodeId named = kNoNode, bool is_retry = false) {
    ClientReporter::Batch batch{kBatch, false, 3, 0, 10 * kUs, 10 * kUs, 0, kNoNode, named};
    if (is_retry) batch.first_sequence = batch.id.sequence++;
    reporter_.trace(batch, total * kUs, effects_);
    const Received in = frames_.carry(kNoNode, effects_.frames().back());
    collector_.on_trace(message<Trace>(in.frame), in.from, kArrival + kSecond, effects_);
    const Trace trace = finished_.longest(0).at(0).event;
    std::vector<Nanos> all;
    all.reserve(kTraceParts);
    for (const u64le part : trace.parts_ns) all.push_back(static_cast<Nanos>(part.get()) / kUs);
    EXPECT_EQ(std::reduce(all.begin(), all.end()), total);
    return all;
  }
  /// Returns how many traces a batch causes.
  std::uint32_t answer(Nanos began, Nanos took) {
    effects_.clear();
    if (reporter_.wants_trace(false, 1, began, began + took)) {
      reporter_.trace({.id = kBatch, .began = began}, began + took, effects_);
    }
    return effects_.size();
  }
  void report(const ClientReporter::Totals& totals, Nanos now, bool is_lost = false) {
    effects_.clear();
    reporter_.report(totals, latency_, now, effects_);
    ASSERT_EQ(effects_.size(), members_.learners.size());
    const Received in = frames_.carry(kNoNode, effects_.frames()[0]);
    if (!is_lost) clients_.on_report(in, now);
  }

  Configuration members_ = configuration(3);
  Frames frames_;
  Effects effects_;
  ReplyRings workers_{8, 2};
  RecentTraces finished_;
  ClientReporter reporter_{members_};
  TraceCollector collector_{members_, learner_id(0), workers_, finished_};
  dataplane::Histogram latency_;
  NativeClients clients_;
};

// The parts are batching, network, log, vote, queue, execution, reply, retry and unknown.
using Parts = std::vector<Nanos>;

TEST_F(TracesTest, TheWorkerThatEndsLastCounts) {
  deliver(Timeline::Kind::kOrdered, 0, 100);
  execute(0, 105, 150);
  execute(1, 300, 320);
  send(155);
  send(327);
  EXPECT_EQ(parts(400), (Parts{10, 63, 0, 100, 200, 20, 7, 0, 0}));
}

TEST_F(TracesTest, SpeculationHidesTheVote) {
  execute(0, 20, 500);
  deliver(Timeline::Kind::kOrdered, 0, 100);
  send(505);
  EXPECT_EQ(parts(600), (Parts{10, 85, 0, 20, 0, 480, 5, 0, 0}));
}

TEST_F(TracesTest, TheWaitForALateReplicaIsARetry) {
  deliver(Timeline::Kind::kOrdered, 0, 100);
  execute(0, 100, 110);
  deliver(Timeline::Kind::kQuery, 20'110, 20'110);
  send(20'115);
  EXPECT_EQ(parts(20'200, learner_id(1)), (Parts{10, 75, 0, 100, 0, 10, 5, 20'000, 0}));
}

TEST_F(TracesTest, ABatchThatWasOrderedAgainShowsWhatItsFirstAttemptHasMet) {
  deliver(Timeline::Kind::kOrdered, 0, 300'000);
  execute(0, 300'000, 300'010);
  send(300'015);
  EXPECT_EQ(parts(320'025, kNoNode, true), (Parts{10, 0, 0, 300'000, 0, 10, 5, 20'000, 0}));
}

TEST_F(TracesTest, AReplyThatHadLeftBeforeTheQueryWasInTheNetwork) {
  deliver(Timeline::Kind::kOrdered, 0, 100);
  execute(0, 100, 110);
  send(115);
  deliver(Timeline::Kind::kQuery, 20'110, 20'110);
  send(20'115);
  EXPECT_EQ(parts(30'125), (Parts{10, 30'000, 0, 100, 0, 10, 5, 0, 0}));
}

TEST_F(TracesTest, ABatchThatTheReplicaHasForgottenIsNotBlamedOnTheNetwork) {
  deliver(Timeline::Kind::kOrdered, 0, 100);
  for (int i = 0; i < 10'000; ++i) collector_.on_sent({}, kArrival);
  EXPECT_EQ(parts(400), (Parts{10, 0, 0, 0, 0, 0, 0, 0, 390}));
}

TEST_F(TracesTest, AFrameThatWaitsForAStalledStageIsQueued) {
  const dataplane::Stall stall{dataplane::this_thread_token(), 0, dataplane::StallCause::kOffCpu};
  dataplane::stalls_of_process().add({kArrival - 5 * kSecond, 5'000 * kUs, stall});
  Trace trace{.total_ns = 5'100 * kUs};
  trace.note_stalls({learner_id(0), "learner", kArrival - 5 * kSecond, kArrival - 4 * kSecond});
  trace.settle();
  EXPECT_EQ(trace.part(TracePart::kQueue), 5'000 * kUs);
  EXPECT_EQ(trace.part(TracePart::kNetwork), 100 * kUs);
  EXPECT_STREQ(trace.stall.stage.data(), "learner");
  EXPECT_EQ(trace.stall.cause, dataplane::StallCause::kOffCpu);
}

TEST_F(TracesTest, AClientSaysWhyItHasHeldABatch) {
  const auto hold_after = [&](Nanos held) {
    reporter_.trace({.id = kBatch, .first_sent = held, .last_sent = held, .held_for = "burst"},
                    held + kMillisecond, effects_);
    const Received in = frames_.carry(kNoNode, effects_.frames().back());
    EXPECT_TRUE(valid_trace(in.frame));
    return std::string(message<Trace>(in.frame).hold());
  };
  EXPECT_EQ(hold_after(10 * kUs), "");
  EXPECT_EQ(hold_after(30 * kMillisecond), "burst");
}

TEST_F(TracesTest, AClientTracesSamplesAndTheFirstOfSlowBatches) {
  EXPECT_EQ(answer(kSecond, 100 * kUs), 1U);
  EXPECT_EQ(answer(kSecond + kMillisecond, 110 * kUs), 0U);
  EXPECT_EQ(answer(kSecond + 2 * kMillisecond, 900 * kUs), 1U);
  EXPECT_EQ(answer(kSecond + 2 * kMillisecond, 950 * kUs), 0U);
  EXPECT_EQ(answer(2 * kSecond, 100 * kUs), 1U);
  EXPECT_EQ(reinterpret_cast<Trace*>(effects_.frames()[0].message())->weight, 4U);
}

TEST_F(TracesTest, ASlowBatchHidesLaterOnesLessWithEachSample) {
  EXPECT_EQ(answer(kSecond, 10 * kMillisecond), 1U);
  EXPECT_EQ(answer(kSecond + 20 * kMillisecond, 8 * kMillisecond), 0U);
  EXPECT_EQ(answer(2 * kSecond, 100 * kUs), 1U);
  EXPECT_EQ(answer(2 * kSecond + 10 * kMillisecond, 5 * kMillisecond), 0U);
  EXPECT_EQ(answer(2 * kSecond + 20 * kMillisecond, 8 * kMillisecond), 1U);
}

TEST_F(TracesTest, NothingIsSentBeforeTheMembersAreKnown) {
  members_.versions = {};
  EXPECT_EQ(answer(kSecond, 100 * kUs), 0U);
  reporter_.report({1, 0}, latency_, kSecond, effects_);
  EXPECT_EQ(effects_.size(), 0U);
}

TEST_F(TracesTest, AReplicaCountsEachCommandOnceAndMissesNoTimeout) {
  EXPECT_EQ(reporter_.report_at({}), kNever);
  for (std::uint64_t i = 1; i <= 1'000; ++i) latency_.record(i * i * i);
  report({1'000, 1}, kSecond);
  report({1'000, 3}, 2 * kSecond, /*is_lost=*/true);
  for (int i = 0; i < 500; ++i) latency_.record(50 * kUs);
  report({1'500, 4}, 2 * kSecond + 500 * kMillisecond);
  EXPECT_EQ(clients_.latency().snapshot().count, 1'500U);
  EXPECT_EQ(clients_.latency().snapshot().at(0.9), latency_.snapshot().at(0.9));
  EXPECT_EQ(clients_.timeouts(), 4U);
  EXPECT_EQ(clients_.commands_per_second(3 * kSecond), 1'000U);
  EXPECT_EQ(clients_.commands_per_second(4 * kSecond), 0U);
  EXPECT_EQ(clients_.count(4 * kSecond), 1U);
  EXPECT_EQ(clients_.count(9 * kSecond), 0U);
}

TEST_F(TracesTest, AReplicaCountsNoTimeoutsFromBeforeTheFirstReportThatItHears) {
  report({0, 40}, kSecond, /*is_lost=*/true);
  report({0, 42}, 2 * kSecond);
  EXPECT_EQ(clients_.timeouts(), 2U);
}

}  // namespace
}  // namespace annulus::support
