#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "node/server/reporter/checkpoint_watch.h"
#include "node/server/reporter/log_watch.h"
#include "node/server/reporter/recovery_watch.h"

namespace annulus::tools {
namespace {

ChangeWatch::Clock::time_point reading_at(int ms) {
  return ChangeWatch::Clock::time_point(std::chrono::hours(1) + std::chrono::milliseconds(ms));
}

TEST(LogWatch, ALogMayBeFullForAMoment) {
  LogWatch watch(nullptr, 1'000);
  NodeFigures figures;
  EXPECT_FALSE(watch.note(figures, reading_at(0)).stays_full);
  EXPECT_FALSE(watch.note(figures, reading_at(2'000)).stays_full);
  figures.log.full_percent = 99;
  EXPECT_FALSE(watch.note(figures, reading_at(3'000)).stays_full);
  EXPECT_FALSE(watch.note(figures, reading_at(3'999)).stays_full);
  EXPECT_TRUE(watch.note(figures, reading_at(4'000)).stays_full);
  figures.log.free_bytes = consensus::log_reserve(1'000) + consensus::log_cost(1'000);
  EXPECT_FALSE(watch.note(figures, reading_at(4'001)).stays_full);
  EXPECT_FALSE(watch.note(figures, reading_at(6'000)).stays_full);
}

TEST(LogWatch, ALogOnAHungDiskDoesNotCountAsFull) {
  LogWatch watch(nullptr, 1'000);
  NodeFigures figures;
  figures.log.full_percent = 99;
  figures.is_storage_stalled = true;
  watch.note(figures, reading_at(0));
  EXPECT_FALSE(watch.note(figures, reading_at(2'000)).stays_full);
}

TEST(LogWatch, ReadsTheTimesOfWritesOnceASecond) {
  dataplane::Histogram times;
  LogWatch watch(&times, 1'000);
  for (const int ms : {0, 500, 1'000}) {
    times.record(200 * kMillisecond);
    EXPECT_EQ(watch.note({}, reading_at(ms)).slow_write_ms != 0, ms == 1'000);
  }
}

TEST(RecoveryWatch, AReplicaGetsNothingAfterFiveSecondsWithoutProgress) {
  RecoveryWatch watch;
  NodeFigures figures;
  figures.order.is_recovering = true;
  EXPECT_FALSE(watch.note(figures, reading_at(0)).gets_nothing);
  EXPECT_TRUE(watch.note(figures, reading_at(5'000)).gets_nothing);
  figures.transfer.chunks_received = 1;
  EXPECT_FALSE(watch.note(figures, reading_at(6'000)).gets_nothing);
  figures.transfer.bytes_from_disk = 1;
  EXPECT_FALSE(watch.note(figures, reading_at(11'000)).gets_nothing);
  EXPECT_TRUE(watch.note(figures, reading_at(16'000)).gets_nothing);
  figures.checkpoints.is_owed = true;
  EXPECT_FALSE(watch.note(figures, reading_at(17'000)).gets_nothing);
}

TEST(RecoveryWatch, OnlyACoordinatorTellsHowMuchIsToBeReplayed) {
  RecoveryWatch watch;
  NodeFigures figures;
  EXPECT_FALSE(watch.note(figures, reading_at(0)).has_replayed);
  figures.order.coordinator = consensus::NodeId{1};
  figures.order.decided = 9;
  EXPECT_FALSE(watch.note(figures, reading_at(1)).has_replayed);
  figures.execution.instance = 9;
  EXPECT_TRUE(watch.note(figures, reading_at(2)).has_replayed);
}

TEST(CheckpointWatch, AFailureLastsUntilTheNextSuccess) {
  CheckpointWatch watch("");
  EXPECT_FALSE(watch.note({.written = 1}, {}).cannot_write);
  EXPECT_TRUE(watch.note({.written = 2, .failed = 1}, {}).cannot_write);
  EXPECT_TRUE(watch.note({.written = 2, .failed = 1}, {}).cannot_write);
  EXPECT_FALSE(watch.note({.written = 3, .failed = 1}, {}).cannot_write);
}

TEST(CheckpointWatch, OnlyTheFirstCheckpointIsAsOldAsItsFile) {
  using std::chrono::seconds;
  const std::string path = testing::TempDir() + "annulus-age-" + std::to_string(getpid());
  std::ofstream(path).put('x');
  const auto now = CheckpointWatch::Clock::now();
  std::filesystem::last_write_time(path, std::chrono::file_clock::from_sys(now - seconds(100)));
  CheckpointWatch watch(path);
  EXPECT_EQ(watch.note({}, now).age_seconds, 0U);
  EXPECT_EQ(watch.note({.instance = 5}, now).age_seconds, 100U);
  EXPECT_EQ(watch.note({.instance = 6}, now).age_seconds, 0U);
  EXPECT_EQ(watch.age_seconds(now + seconds(7)), 7U);
  EXPECT_EQ(watch.age_seconds(now - seconds(7)), 0U);
  std::filesystem::remove(path);
}

}  // namespace
}  // namespace annulus::tools
