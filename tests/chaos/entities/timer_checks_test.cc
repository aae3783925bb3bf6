#include "tests/chaos/entities/timer_checks.h"

#include <gtest/gtest.h>

namespace annulus::chaos {
namespace {

constexpr std::int64_t kTimersPresentMs = 1'000;
constexpr TimerEvent kTimerSet{.number = 1, .timer = 7, .now_ms = 100, .due_ms = 200};
constexpr TimerEvent kTimerFired{.number = 2, .timer = 7, .now_ms = 200};

std::string timer_anomaly_of(const Status& status) {
  return status ? "" : status.error().message.substr(0, status.error().message.find(':'));
}

/// Timer 7 is acknowledged, and then each subscriber receives its events.
std::string judge_subscribers(const std::vector<std::vector<TimerEvent>>& subscribers) {
  TimerChecks checks;
  EXPECT_TRUE(checks.on_acknowledged(7, 100).ok());
  for (const std::vector<TimerEvent>& events : subscribers) {
    for (std::size_t i = 0; i < events.size(); ++i) {
      const Status status =
          checks.on_event(TimerEvent::parse(events[i].text()), i, kTimersPresentMs);
      if (!status) return timer_anomaly_of(status);
    }
  }
  return timer_anomaly_of(checks.check_finished(subscribers.back().size()));
}

std::string judge_timers(const std::vector<TimerEvent>& events) {
  return judge_subscribers({events, events});
}

TEST(TimerChecks, ATimerIsSetOnceAndFiresOnceAtItsTime) {
  EXPECT_EQ(judge_timers({kTimerSet, kTimerFired}), "");
  EXPECT_EQ(judge_timers({kTimerSet, {2, 7, 199}}), "timer-early");
  EXPECT_EQ(timer_anomaly_of(TimerChecks().on_acknowledged(7, 200)), "timer-early");
  EXPECT_EQ(judge_timers({kTimerSet, kTimerFired, {3, 7, 300}}), "timer-repeated");
  EXPECT_EQ(judge_timers({kTimerSet, kTimerFired, {3, 7, 300, 400}}), "executed-twice");
}

TEST(TimerChecks, NoTimerIsLost) {
  EXPECT_EQ(judge_timers({}), "timer-lost");
  EXPECT_EQ(judge_timers({kTimerSet}), "timer-lost");
  EXPECT_EQ(judge_timers({kTimerSet, {2, 8, 199, 300}, {3, 7, 200}, {4, 8, 300}}), "");
  EXPECT_EQ(judge_timers({kTimerSet, {2, 8, 199, 300}, {3, 8, 300}}), "timer-lost");
}

TEST(TimerChecks, AWritePassesOnlyAParkedTimer) {
  EXPECT_EQ(judge_timers({kTimerSet, {2, 8, 200, 300}, {3, 7, 200}}), "timer-passed");
  const std::vector<TimerEvent> parked{kTimerSet,        {2, 15, 100, 150}, {3, 7, 200},
                                       {4, 8, 700, 800}, {5, 15, 700},      {6, 8, 800}};
  EXPECT_EQ(judge_timers(parked), "");
}

TEST(TimerChecks, TheClockNeitherGoesBackNorRunsAhead) {
  EXPECT_EQ(judge_timers({kTimerSet, {2, 8, 99, 300}}), "now-goes-back");
  EXPECT_EQ(judge_timers({kTimerSet, {2, 7, 5'000}}), "now-ahead");
  TimerChecks checks;
  EXPECT_TRUE(checks.on_now(500, 0, kTimersPresentMs).ok());
  EXPECT_TRUE(checks.on_now(400, 0, kTimersPresentMs).ok());  // The two were concurrent.
  EXPECT_EQ(timer_anomaly_of(checks.on_now(499, checks.latest_ms(), kTimersPresentMs)),
            "now-goes-back");
}

TEST(TimerChecks, AllSubscribersGetEachEventOnceAndInOrder) {
  EXPECT_EQ(judge_timers({kTimerSet, kTimerSet}), "events-out-of-order");
  EXPECT_EQ(judge_timers({kTimerFired, kTimerSet}), "events-out-of-order");
  const std::vector<TimerEvent> all = {kTimerSet, kTimerFired};
  EXPECT_EQ(judge_subscribers({all, {kTimerSet, {2, 7, 201}}}), "events-differ");
  EXPECT_EQ(judge_subscribers({all, {kTimerSet}}), "events-missing");
}

}  // namespace
}  // namespace annulus::chaos
