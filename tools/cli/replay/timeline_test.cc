#include "tools/cli/replay/timeline.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

/// The full backup has instance 1 and the time 100. All times are in seconds.
class TimelineTest : public testing::Test {
 protected:
  using Record = recovery::ArchiveRecord;
  static constexpr std::int64_t kUs = 1'000'000;

  TimelineTest() { idle_until(100); }
  void idle_until(std::int64_t seconds) { note(seconds, seconds * kUs); }
  void note(std::int64_t seconds, std::int64_t earliest_us) {
    log_.emplace_back(
        Record{.instance = last_, .time_us = seconds * kUs, .earliest_us = earliest_us},
        std::nullopt);
  }
  void decide(std::int64_t seconds) { decide(seconds, seconds * kUs); }
  void decide(std::int64_t seconds, std::int64_t earliest_us, std::int64_t tick = 0) {
    ++last_;
    note(seconds, earliest_us);
    if (tick != 0) log_.back().second = tick * kUs;
  }
  Timeline timeline(std::int64_t seconds) const {
    Timeline made(seconds * kUs, seconds * kUs);
    made.begin_segment(consensus::kFirstInstance);
    for (const auto& [record, tick_us] : log_) made.add(record, tick_us);
    made.finish();
    return made;
  }
  /// Returns the last instance by each time, or 0 for a refusal.
  std::vector<int> places(std::vector<int> times) const {
    for (int& each : times) {
      const Timeline made = timeline(each);
      each = made.expect_recorded(Timeline::kUntil)
                 ? static_cast<int>(*made.place(Timeline::kUntil))
                 : 0;
    }
    return times;
  }

  consensus::Instance last_ = consensus::kFirstInstance;
  std::vector<std::pair<Record, std::optional<std::int64_t>>> log_;
};

TEST_F(TimelineTest, AWitnessedPauseIsKnown) {
  decide(200);
  decide(201);
  idle_until(300);
  EXPECT_EQ(places({99, 100, 199, 200, 300, 301}), (std::vector{0, 1, 1, 2, 3, 0}));
  EXPECT_EQ(raw(*timeline(200).place(Timeline::kSince)), 1U);
  EXPECT_EQ(
      timeline(0).text(),
      "can restore 1970-01-01T00:01:40.000Z to 1970-01-01T00:05:00.000Z (instances 1 to 3)\n");
}

TEST_F(TimelineTest, AnUnwitnessedPeriodIsRefusedWithItsPositions) {
  idle_until(110);
  for (const int seconds : {200, 201, 202}) decide(seconds, Record::kUnwitnessed);
  decide(300, Record::kUnwitnessed, 300);
  EXPECT_EQ(places({110, 111, 201, 202, 299, 300}), (std::vector{1, 0, 0, 4, 4, 5}));
  const Timeline made = timeline(150);
  for (const std::string& text : {made.text(), made.place(Timeline::kSince).error().message}) {
    EXPECT_NE(text.find("between --before 2.0 and --before 5.0"), std::string::npos) << text;
  }
  EXPECT_FALSE(made.has_time(consensus::Instance{4}));
  EXPECT_TRUE(made.has_time(consensus::Instance{5}));
}

TEST_F(TimelineTest, AGuessedTimeCountsForNothing) {
  decide(9'000, Record::kNoTime);
  EXPECT_EQ(places({100, 150, 9'000}), (std::vector{1, 0, 0}));
  idle_until(200);
  EXPECT_EQ(places({150, 200}), (std::vector{0, 2}));
}

TEST_F(TimelineTest, TicksContradictLateAndEarlyTimesOfAnOlderRelease) {
  decide(200, Record::kUnchecked, 150);
  decide(300, Record::kUnchecked, 350);
  decide(400, Record::kUnchecked);
  EXPECT_EQ(places({149, 151, 250, 349, 351}), (std::vector{1, 0, 2, 0, 3}));
}

TEST_F(TimelineTest, AClockThatWasOnceAheadSpoilsOnlyThatPeriod) {
  decide(9'101, Record::kUnchecked, 101);
  idle_until(9'110);
  idle_until(110);
  decide(200);
  idle_until(10'000);
  EXPECT_EQ(places({105, 150, 250, 9'105, 9'200}), (std::vector{0, 2, 3, 0, 3}));
}

TEST_F(TimelineTest, TimesThatOccurTwiceAreRefused) {
  for (int seconds = 101; seconds <= 200; ++seconds) idle_until(seconds);
  for (const int seconds : {150, 151, 152}) decide(seconds);
  EXPECT_EQ(places({149, 151, 199}), (std::vector{1, 0, 0}));
  idle_until(202);
  EXPECT_EQ(places({149, 151, 199, 201, 202}), (std::vector{1, 0, 1, 0, 4}));
}

TEST_F(TimelineTest, ATickAlsoContradictsTheLateValuesBeforeIt) {
  decide(200, Record::kUnchecked);
  decide(200, Record::kUnchecked, 150);
  decide(300, Record::kUnchecked, 250);
  decide(300, Record::kUnchecked, 260);
  EXPECT_EQ(places({100, 120, 170, 220, 255}), (std::vector{1, 0, 0, 3, 0}));
  EXPECT_FALSE(timeline(0).has_time(consensus::Instance{2}));
}

TEST_F(TimelineTest, ALeapOfTheClockDoesNotEndTheReading) {
  Timeline made(0, 150 * kUs);
  made.begin_segment(last_);
  const auto is_done_at = [&](std::int64_t seconds) {
    made.add({.instance = last_, .time_us = seconds * kUs}, std::nullopt);
    return made.is_far_enough();
  };
  EXPECT_FALSE(is_done_at(100));
  for (int seconds = 9'000; seconds <= 12'600; ++seconds) ASSERT_FALSE(is_done_at(seconds));
  EXPECT_TRUE(is_done_at(12'601));
}

}  // namespace
}  // namespace annulus::tools
