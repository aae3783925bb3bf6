#include "recovery/watched_disk.h"

#include <gtest/gtest.h>
#include <poll.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <thread>

#include "dataplane/wait_set.h"
#include "recovery/transfer_stall.h"
#include "recovery/uring_disk.h"

namespace annulus::recovery {
namespace {

namespace fs = std::filesystem;

constexpr std::uint64_t kWatchedBlocks = 64;

TEST(TransferStallTest, CountsOnlyWhileTheCorePolls) {
  TransferStall stall;
  stall.on_started();
  stall.on_started();
  stall.on_idle_poll(kSecond);
  stall.on_idle_poll(100 * kSecond);
  EXPECT_EQ(stall.seconds(), 0U);
  for (Nanos second = 101; second <= 105; ++second) stall.on_idle_poll(second * kSecond);
  EXPECT_EQ(stall.seconds(), 6U);
  stall.on_progress(1);
  EXPECT_EQ(stall.seconds(), 0U);
  EXPECT_TRUE(stall.is_waiting());
  stall.on_progress(1);
  EXPECT_FALSE(stall.is_waiting());
}

class WatchedDiskTest : public testing::Test {
 protected:
  void SetUp() override {
    // Where the build is, since /tmp may be a tmpfs without O_DIRECT.
    ASSERT_NE(mkdtemp(root_.data()), nullptr);
    directory_ = root_ + "/node";
    path_ = directory_ + "/file";
    fs::create_directory(directory_);
  }
  void TearDown() override {
    disk_.reset();
    fs::remove_all(root_);
  }

  void open(bool copy_if_renamed = true) {
    constexpr std::uint64_t kWatchedBytes = kWatchedBlocks * kBlockBytes;
    auto disk = open_watched(
        {.open = [this] { return UringDisk::open_growing(path_, kWatchedBytes, kWatchedBytes); },
         .copy_if_renamed = copy_if_renamed,
         .health = health_});
    ASSERT_TRUE(disk.ok()) << disk.error().message;
    disk_ = std::move(disk).value();
    ASSERT_TRUE(disk_->attach({memory_.get(), kBlockBytes}).ok());
    ASSERT_EQ(write(0, 'a'), kBlockBytes);
  }

  /// Returns the result of the transfer.
  std::int64_t write(std::uint64_t block, char filler) {
    std::memset(memory_.get(), filler, kBlockBytes);
    disk_->start({.write = true,
                  .token = 7,
                  .offset = block * kBlockBytes,
                  .data = memory_.get(),
                  .bytes = kBlockBytes});
    std::array<TransferDone, Disk::kTransfersMax> done;
    for (disk_->submit(); disk_->done(done) == 0; disk_->submit()) {
      std::this_thread::sleep_for(std::chrono::microseconds(200));
    }
    return done[0].result;
  }

  /// The first byte of a block of the file that is at the path now.
  int stored(std::uint64_t block) const {
    std::ifstream file(path_);
    file.seekg(static_cast<std::streamoff>(block * kBlockBytes));
    return file.get();
  }

  static bool eventually(const std::function<bool()>& holds) {
    const auto until = std::chrono::steady_clock::now() + std::chrono::seconds(60);
    while (!holds()) {
      if (std::chrono::steady_clock::now() > until) return false;
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    return true;
  }
  bool rewritten() const { return health_->files_rewritten != 0 && health_->files_missing == 0; }
  bool writes_fail() {
    return eventually([this] { return write(1, 'x') == -ESTALE; });
  }

  std::string root_ = "watched-disk-XXXXXX";
  std::string directory_;
  std::string path_;
  const std::shared_ptr<StorageHealth> health_ = std::make_shared<StorageHealth>();
  const Aligned memory_ = aligned(kBlockBytes);
  std::unique_ptr<Disk> disk_;
};

TEST_F(WatchedDiskTest, ShortenedFileKeepsLaterWritesAndIsNotTakenForTruncated) {
  open();
  disk_->shorten(2 * kBlockBytes);
  ASSERT_EQ(write(9, 'b'), kBlockBytes);
  ASSERT_TRUE(eventually([&] { return fs::file_size(path_) == 10 * kBlockBytes; }));
  EXPECT_EQ(stored(9), 'b');
  // Only a file that is in its place is shortened.
  disk_->shorten(kBlockBytes);
  ASSERT_TRUE(eventually([&] { return fs::file_size(path_) == kBlockBytes; }));
  EXPECT_EQ(stored(0), 'a');
  EXPECT_EQ(health_->files_missing, 0U);
}

TEST_F(WatchedDiskTest, DeletedDirectoryComesBackWithEveryWrite) {
  open(false);
  fs::remove_all(directory_);
  std::array<char, kWatchedBlocks> expected{'a'};
  for (std::uint64_t i = 0, after = 0; after < 5; ++i, after += rewritten() ? 1 : 0) {
    ASSERT_LT(i, 200'000U);
    const std::uint64_t block = 1 + i % (kWatchedBlocks - 1);
    expected[block] = static_cast<char>('b' + i % 23);
    ASSERT_EQ(write(block, expected[block]), kBlockBytes);
  }
  EXPECT_TRUE(disk_->in_place());
  for (std::uint64_t block = 0; block < kWatchedBlocks; ++block) {
    EXPECT_EQ(stored(block), expected[block]) << "block " << block;
  }
}

TEST_F(WatchedDiskTest, FileThatTookItsPlaceIsSetAside) {
  open(false);
  std::ofstream(root_ + "/backup") << "old";
  fs::rename(root_ + "/backup", path_);
  ASSERT_TRUE(eventually([this] { return rewritten(); }));
  EXPECT_EQ(stored(0), 'a');
  EXPECT_EQ(fs::file_size(path_ + ".replaced"), 3U);
}

TEST_F(WatchedDiskTest, RenamedFileIsCopiedBack) {
  open();
  fs::rename(directory_, root_ + "/moved");
  ASSERT_TRUE(eventually([this] { return rewritten(); }));
  ASSERT_EQ(write(1, 'b'), kBlockBytes);
  EXPECT_EQ(stored(0), 'a');
  EXPECT_EQ(stored(1), 'b');
}

TEST_F(WatchedDiskTest, RenamedFileThatMustStayUniqueTakesNoWrites) {
  open(false);
  fs::rename(directory_, root_ + "/moved");
  ASSERT_TRUE(writes_fail());
  EXPECT_FALSE(fs::exists(directory_));
  fs::rename(root_ + "/moved", directory_);
  EXPECT_TRUE(eventually([this] { return write(1, 'b') == kBlockBytes; }));
  EXPECT_EQ(health_->files_rewritten, 0U);
}

TEST_F(WatchedDiskTest, WritesFailUntilTheCopyCanBeMade) {
  open();
  fs::remove_all(directory_);
  std::ofstream(directory_) << "not a directory";
  ASSERT_TRUE(writes_fail());
  EXPECT_FALSE(disk_->in_place());
  EXPECT_EQ(health_->files_missing, 1U);
  fs::remove(directory_);
  ASSERT_TRUE(eventually([this] { return rewritten(); }));
  EXPECT_EQ(stored(0), 'a');
}

TEST_F(WatchedDiskTest, TruncatedFileTakesNoWrites) {
  open();
  fs::resize_file(path_, 0);
  ASSERT_TRUE(writes_fail());
  EXPECT_EQ(health_->files_missing, 1U);
}

TEST_F(WatchedDiskTest, AFinishedWriteWakesItsCoreAlsoAfterTheFileWasRewritten) {
  open();
  const auto waits = std::make_shared<dataplane::WaitSet>();
  if (!disk_->wake_through(waits)) GTEST_SKIP() << "io_uring is not available";
  const auto expect_wake_up = [&] {
    pollfd wait{waits->descriptor(), POLLIN, 0};
    EXPECT_EQ(poll(&wait, 1, 0), 0);
    disk_->start(
        {.write = true, .data = memory_.get(), .bytes = kBlockBytes, .writes_through = true});
    ASSERT_TRUE(eventually([&] {
      disk_->submit();
      return poll(&wait, 1, 0) == 1;
    }));
    std::array<TransferDone, Disk::kTransfersMax> done;
    EXPECT_TRUE(eventually([&] { return disk_->done(done) == 1; }));
  };
  expect_wake_up();
  fs::remove(path_);
  ASSERT_TRUE(eventually([this] { return rewritten(); }));
  expect_wake_up();
}

}  // namespace
}  // namespace annulus::recovery
