// What an acceptor's log keeps for a continuous backup.
#include "tests/support/log_fixture.h"

namespace annulus::support {
namespace {

class LogForBackup : public LogTest {
 protected:
  static constexpr std::uint64_t kBlocks = 512;

  void SetUp() override {
    format(kBlocks);
    ASSERT_EQ(open(), "");
    log_->keep_for_backup(Instance{5});
  }
  /// Each value takes one block, and no replica needs the one before it.
  void write_through(std::uint64_t last) {
    for (; next_ <= last; ++next_) {
      accept(next_, 50, next_, 3'000);
      log_->trim(Instance{next_});
      const consensus::LogProgress progress = poll(kMillisecond);
      ASSERT_LT(progress.full, 10U) << "the backup would cause checkpoints or pacing";
      ASSERT_GT(progress.space, kBlocks * kBlockBytes / 3);
    }
    rest();
  }

  std::uint64_t next_ = 1;
};

TEST_F(LogForBackup, IsKeptUntilItIsHalfFull) {
  write_through(250);
  EXPECT_EQ(read(4), 0U);
  EXPECT_EQ(read(5), 50U);
  write_through(260);
  EXPECT_EQ(log_->kept_from(), Instance{260});
  write_through(2 * kBlocks);
  EXPECT_EQ(log_->kept_from(), Instance{2 * kBlocks});
}

TEST_F(LogForBackup, IsStillKeptWhenAStandbyIsGivenUp) {
  log_->keep_for_standbys(Instance{2});
  log_->keep_for_backup(Instance{100});
  write_through(240);
  EXPECT_EQ(log_->kept_from(), Instance{2});
  write_through(300);
  EXPECT_EQ(log_->kept_from(), Instance{100});
}

TEST_F(LogForBackup, FollowsABackupThatLags) {
  for (std::uint64_t from = 100; from < 3 * kBlocks; from += 100) {
    log_->keep_for_backup(Instance{from});
    write_through(from + 200);
    ASSERT_EQ(log_->kept_from(), Instance{from});
    ASSERT_EQ(read(from), 50U);
  }
}

TEST_F(LogForBackup, KeepsWhatReplicasNeedIfTheBackupIsAhead) {
  write_through(20);
  log_->keep_for_backup(Instance{1'000});
  rest();
  EXPECT_EQ(log_->kept_from(), Instance{20});
}

TEST_F(LogForBackup, IsStillThereAfterARestart) {
  write_through(200);
  ASSERT_EQ(open(), "");
  EXPECT_EQ(read(5), 50U);
}

TEST_F(LogForBackup, DoesNotVouchForAValueWhoseSuccessorWasNeverWritten) {
  write_through(5);
  // A later ballot has chosen another value at instance 5, which has not reached the disk.
  log_->trim(Instance{6});
  promise(60);
  rest();
  ASSERT_EQ(open(), "");
  EXPECT_EQ(read(5), 50U);
  EXPECT_EQ(log_->recovered().chosen_below, Instance{5});
}

TEST_F(LogForBackup, KeepsNothingThatTheAcceptorHasSkipped) {
  write_through(20);
  log_->skip(Instance{30});
  log_->keep_for_backup(Instance{5});
  rest();
  EXPECT_EQ(log_->kept_from(), Instance{30});
}

}  // namespace
}  // namespace annulus::support
