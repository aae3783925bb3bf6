#include "tools/cli/recorder/recorder_clock.h"

#include "consensus/wire/clock_messages.h"
#include "tests/support/frames.h"
#include "tests/support/set_clock.h"

namespace annulus::tools {
namespace {

TEST(RecorderClock, FollowsOnlyAMajorityAndReportsItsStep) {
  support::SetClock host;
  support::Frames frames;
  RecorderClock calendar(host);
  calendar.poll().on_configuration(support::configuration(3));
  const auto hear = [&](std::uint32_t acceptor, std::uint64_t seconds) {
    const consensus::ClockAnswer answer{.asked_at_us = static_cast<std::uint64_t>(++host.now_us),
                                        .calendar_us = seconds * 1'000'000};
    calendar.poll().on_frame(
        frames.frame(support::acceptor_id(acceptor), consensus::MessageType::kClockAnswer, answer));
    calendar.update();
  };
  hear(0, 100);
  EXPECT_FALSE(calendar.is_known());
  hear(1, 100);
  hear(2, 9'000);
  EXPECT_EQ(calendar.now_us() / 1'000'000, 100);
  EXPECT_FALSE(calendar.take_step());
  hear(1, 9'000);
  EXPECT_EQ(calendar.now_us() / 1'000'000, 9'000);
  EXPECT_TRUE(calendar.take_step());
}

}  // namespace
}  // namespace annulus::tools
