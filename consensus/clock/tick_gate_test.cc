#include "consensus/clock/tick_gate.h"

#include <gtest/gtest.h>

#include <map>

#include "consensus/wire/clock_messages.h"
#include "tests/support/coordinator_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

/// The service of these tests. A value is a tick if it is listed, and a short one reads no clock.
struct ListedTicks final : TickReader {
  static constexpr std::uint32_t kShortBytes = 50;

  std::size_t clocks() const override { return 1; }
  std::int64_t tick_ms(std::span<const std::byte> value, std::size_t /*clock*/) override {
    return times_ms[dataplane::hash_bytes(value)];
  }
  bool reads_clock(std::span<const std::byte> value, std::size_t /*clock*/) override {
    return value.size() != kShortBytes;
  }

  std::map<std::uint64_t, std::int64_t> times_ms;
};

class TickGateTest : public CoordinatorTest, protected HostClock {
 protected:
  void SetUp() override {
    start(3, {.ticks = {reader_, this}});
    elect();
    learners_follow();
    report_skew();
  }
  virtual void report_skew() {
    const ClockAsk ask{.skew_ms = static_cast<std::uint64_t>(skew_ms_), .has_skew = 1};
    coordinator_->intake().tick_gate().on_frame(
        frames_.frame(learner_id(0), MessageType::kClockAsk, ask), now_, effects_);
  }
  std::int64_t steady_us() const override { return now_ / kMicrosecond; }
  std::int64_t calendar_us() const override { return (true_ms() + skew_ms_) * 1'000; }
  std::int64_t true_ms() const { return 1'800'000'000'000 + now_ / kMillisecond; }

  /// Submits a tick of this age, and returns its instance.
  std::uint64_t tick(std::int64_t age_ms) {
    const Content content = frames_.content(++ticks_, 100, kAllPartitions, 7);
    reader_->times_ms[content.value.content_hash] = true_ms() - age_ms;
    Received in = frames_.submit(content, 1, 0);
    in.from = endpoint_of(learner_id(0));
    coordinator_->intake().on_submit(in, now_);
    return flush();
  }
  /// Returns the last instance that is proposed.
  std::uint64_t flush() {
    coordinator_->flush(now_, effects_);
    return raw(coordinator_->term().next) - 1;
  }
  void decide(std::uint64_t instance) { vote_for(instance, instance); }
  std::size_t requests() { return sent(effects_, MessageType::kClockAnswer).size(); }

  std::shared_ptr<ListedTicks> reader_ = std::make_shared<ListedTicks>();
  std::uint64_t ticks_ = 0;
  std::int64_t skew_ms_ = 3'000;  // The coordinator's own calendar clock is wrong by this much.
};

/// A driver reports the skew up to half a second after it, or the acceptor, has started.
class TickGateWithoutSkewTest : public TickGateTest {
 protected:
  void report_skew() override {}
};

TEST_F(TickGateTest, ACommandWaitsUntilATickIsDecided) {
  submit(1, 1);
  EXPECT_EQ(flush(), 0U);
  EXPECT_EQ(requests(), 1U);
  EXPECT_EQ(tick(0), 1U);
  now_ += kSecond;
  EXPECT_EQ(flush(), 1U);
  EXPECT_EQ(requests(), 1U);
  decide(1);
  EXPECT_EQ(flush(), 2U);
}

TEST_F(TickGateTest, ATickAdmitsWhatArrivesWithinItsAge) {
  decide(tick(40));
  now_ += TickGate::kTickAgeMax - 40 * kMillisecond;
  submit(1, 1);
  EXPECT_EQ(flush(), 2U);
  now_ += kMillisecond;
  submit(2, 2);
  EXPECT_EQ(flush(), 2U);
}

TEST_F(TickGateTest, ATickThatWasDelayedAdmitsNothing) {
  submit(1, 1);
  decide(tick(400));
  EXPECT_EQ(flush(), 1U);
  now_ += TickGate::kRequestInterval;
  effects_.clear();
  flush();
  EXPECT_EQ(requests(), 1U);
  decide(tick(0));
  EXPECT_EQ(flush(), 3U);
}

TEST_F(TickGateWithoutSkewTest, ATickThatWasDelayedAdmitsNothing) {
  skew_ms_ = 0;
  submit(1, 1);
  decide(tick(400));
  EXPECT_EQ(flush(), 1U);
  decide(tick(0));
  EXPECT_EQ(flush(), 3U);
}

TEST_F(TickGateWithoutSkewTest, AWrongClockDelaysCommandsOnlyUntilTheSkewIsReported) {
  submit(1, 1);
  decide(tick(0));
  EXPECT_EQ(flush(), 1U);
  TickGateTest::report_skew();
  decide(tick(0));
  EXPECT_EQ(flush(), 3U);
}

TEST_F(TickGateTest, OtherServicesPassAWaitingCommand) {
  submit(1, 1);
  submit(frames_.content(1, ListedTicks::kShortBytes, kAllPartitions, 1));
  EXPECT_EQ(flush(), 1U);
  EXPECT_EQ(acceptor_->window().accepted(at(1)).value->bytes, ListedTicks::kShortBytes);
}

}  // namespace
}  // namespace annulus::consensus
