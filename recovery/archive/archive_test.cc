#include "recovery/archive/archive.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <thread>

#include "dataplane/hash.h"
#include "recovery/archive/archive_writer.h"
#include "recovery/archive/full_backups.h"
#include "recovery/backup/backup_file.h"

namespace annulus::recovery {
namespace {

namespace fs = std::filesystem;
using consensus::Instance;

/// Instance N has the time 10 N. Two finished files and an open one have the instances 2 to 10.
class ArchiveTest : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_NE(mkdtemp(directory_.data()), nullptr);
    restart();
    ASSERT_TRUE(writer_->begin_at(Instance{2}, 10, 1));
    add_full(1);
    for (const std::uint64_t last : {4, 7, 10}) {
      write_through(last);
      ASSERT_TRUE(last == 10 || writer_->finish_file());
    }
  }
  void TearDown() override { fs::remove_all(directory_); }

  void restart() {
    writer_.reset();
    writer_ = ArchiveWriter::open(directory_).value();
    ASSERT_TRUE(writer_->resume());
  }
  void write_through(std::uint64_t last) {
    for (std::uint64_t i = raw(writer_->last()->instance) + 1; i <= last; ++i) {
      const std::vector bytes(i % 3, std::byte{7});
      const consensus::Value value{{.sequence = i},
                                   dataplane::hash_bytes(bytes),
                                   {},
                                   static_cast<std::uint32_t>(bytes.size())};
      ASSERT_TRUE(writer_->append({.instance = Instance{i},
                                   .time_us = static_cast<std::int64_t>(10 * i),
                                   .value = value,
                                   .bytes = bytes}));
    }
    ASSERT_TRUE(writer_->sync());
  }
  void add_full(std::uint32_t instance) {
    ASSERT_TRUE(add_full_backup(directory_, [instance](const std::string& directory) {
      fs::create_directory(directory);
      std::ofstream(directory + "/manifest")
          << to_text({.release = "1.0",
                      .cluster = 7,
                      .instance = Instance{instance},
                      .time = "2030-01-01T00:00:00Z",
                      .groups = {{consensus::kAllPartitions, "10.0.0.1:4001", 1}},
                      .files = {{1, 100, 5}}});
      return std::int64_t{10} * instance;
    }));
  }
  ArchiveListing listing() const { return ArchiveListing::read(directory_).value(); }
  /// Returns the last instance that can be read, followed by the error without the directory.
  std::string read_from(std::uint64_t next) const {
    LogCursor cursor = Archive::open(directory_)->back().read_from(Instance{next});
    auto record = cursor.next();
    for (; record && *record != nullptr; record = cursor.next(), ++next) {
      EXPECT_EQ((*record)->value.id.sequence, next);
      EXPECT_EQ((*record)->bytes.size(), next % 3);
      EXPECT_EQ((*record)->time_us, static_cast<std::int64_t>(10 * next));
    }
    return std::to_string(next - 1) +
           (record ? "" : " " + record.error().message.substr(directory_.size()));
  }
  void replace(const char* name, std::span<const std::byte> bytes) const {
    fs::remove(directory_ + name);
    std::ofstream(directory_ + name)
        .write(reinterpret_cast<const char*>(bytes.data()), std::ssize(bytes));
  }
  std::vector<std::byte> content_of(const char* name) const {
    return read_whole_file(directory_ + name, 1'000).value();
  }

  static constexpr const char* kSecondFile = "/log/0000000002-5.log";
  static constexpr const char* kOpenFile = "/log/0000000003-8.open";
  std::string directory_ = fs::temp_directory_path() / "annulus-XXXXXX";
  std::optional<ArchiveWriter> writer_;
};

TEST_F(ArchiveTest, IsReadFromAnyInstance) {
  for (std::uint64_t first = 2; first <= 11; ++first) EXPECT_EQ(read_from(first), "10");
  EXPECT_TRUE(listing().is_end_restorable);
}

TEST_F(ArchiveTest, TimePassesWithoutValuesAndSmallStepsBackAreIgnored) {
  LogCursor cursor = Archive::open(directory_)->back().read_from(Instance{11});
  ASSERT_TRUE(writer_->note_time(5'007'000, 0) && writer_->note_time(4'900'000, 0) &&
              writer_->finish_file());
  const auto end = cursor.next();
  ASSERT_TRUE(end && *end == nullptr);
  EXPECT_EQ(utc_text(cursor.time_us()), "1970-01-01T00:00:05.007Z");
}

TEST_F(ArchiveTest, AnyChangedOrLostByteOfAFinishedFileIsNamed) {
  const std::vector<std::byte> intact = content_of(kSecondFile);
  for (std::size_t at = 0; at < intact.size(); ++at) {
    std::vector<std::byte> changed = intact;
    changed[at] ^= std::byte{1};
    replace(kSecondFile, changed);
    ASSERT_NE(read_from(2).find("2-5.log: is damaged"), std::string::npos) << at;
    replace(kSecondFile, std::span{intact}.first(at));
    ASSERT_NE(read_from(2).find("2-5.log: is cut short"), std::string::npos) << at;
  }
  EXPECT_EQ(read_from(2), "7 /log/0000000002-5.log: is cut short at byte 267");
  EXPECT_EQ(read_from(8), "10");
}

TEST_F(ArchiveTest, AMissingOrMisplacedFileIsNamed) {
  replace(kSecondFile, content_of("/log/0000000001-2.log"));
  EXPECT_EQ(read_from(2), "4 /log/0000000002-5.log: does not continue this backup's log at byte 0");
  fs::remove(directory_ + kSecondFile);
  EXPECT_EQ(read_from(2), "4 /log/0000000002-*.log: is missing, so the log lacks instance 5");
  EXPECT_FALSE(listing().is_end_restorable);
}

TEST_F(ArchiveTest, TheWriterResumesAfterACrashAnywhereInAFile) {
  ASSERT_TRUE(writer_->finish_file());
  const std::vector<std::byte> whole = content_of("/log/0000000003-8.log");
  for (const std::size_t size : {0, 1, 66, 100, 133, 134, 267, 332, 333}) {
    fs::remove(directory_ + "/log/0000000003-8.log");
    replace(kOpenFile, std::span{whole}.first(size));
    const std::string before = read_from(2);
    restart();
    EXPECT_EQ(std::to_string(raw(writer_->last()->instance)), before);
    write_through(10);
    ASSERT_TRUE(writer_->finish_file());
    ASSERT_EQ(content_of("/log/0000000003-8.log"), whole) << size;
  }
}

TEST_F(ArchiveTest, AStaleOpenFileInACopyIsIgnored) {
  replace("/log/0000000002-5.open", {});
  EXPECT_EQ(read_from(2), "10");
}

TEST_F(ArchiveTest, AReaderEndsBeforeAnEmptyFileThatARestartRemoves) {
  ASSERT_TRUE(writer_->finish_file());
  replace("/log/0000000004-11.open", {});
  const Archive archive = Archive::open(directory_)->back();
  restart();
  ASSERT_FALSE(fs::exists(directory_ + "/log/0000000004-11.open"));
  for (const std::uint64_t first : {10, 11}) {
    LogCursor cursor = archive.read_from(Instance{first});
    ASSERT_TRUE(first == 11 || cursor.next().value() != nullptr);
    const auto end = cursor.next();
    ASSERT_TRUE(end) << end.error().message;
    EXPECT_EQ(*end, nullptr);
  }
}

/// The folder is so large that the kernel lists it in several parts.
TEST_F(ArchiveTest, AListingHasAFileThatIsFinishedMeanwhile) {
  const auto path = [this](std::uint64_t number, bool is_open) {
    return directory_ + "/log/" + LogFileName{number, Instance{11}, false, is_open}.text();
  };
  std::uint64_t number = 4;
  for (; number < 1'500; ++number)
    fs::create_hard_link(directory_ + kOpenFile, path(number, false));
  for (int round = 0; round < 40; ++round, ++number) {
    fs::create_hard_link(directory_ + kOpenFile, path(number, true));
    const std::jthread recorder([&] {
      std::this_thread::sleep_for(std::chrono::microseconds(50 * round));
      fs::rename(path(number, true), path(number, false));
    });
    ASSERT_EQ(listing().logs.size(), number);
  }
}

TEST_F(ArchiveTest, AGapNeedsANewFullBackup) {
  ASSERT_TRUE(writer_->begin_at(Instance{20}, 190));
  write_through(22);
  EXPECT_EQ(read_from(2), "10 /log: has a gap, because the instances 11 to 19 were not recorded");
  EXPECT_EQ(listing().gaps(), 1U);
  add_full(18);
  EXPECT_FALSE(listing().is_end_restorable);
  add_full(19);
  EXPECT_TRUE(listing().is_end_restorable);
  EXPECT_EQ(read_from(20), "22");
}

TEST_F(ArchiveTest, OnlyWhatNoKeptMomentNeedsExpires) {
  add_full(3);
  add_full(4);
  const auto left_from = [this](std::int64_t oldest_us, std::size_t fulls_min) {
    EXPECT_TRUE(remove_expired(directory_, oldest_us, 2'000, fulls_min));
    EXPECT_EQ(read_from(raw(listing().fulls.front().manifest.instance) + 1), "10");
    return std::pair<int, int>(listing().fulls.size(), listing().logs.size());
  };
  EXPECT_EQ(left_from(29, 0), std::pair(3, 3));
  EXPECT_EQ(left_from(1'000, 3), std::pair(3, 3));
  {
    const auto reader = Archive::open(directory_);
    EXPECT_EQ(left_from(1'000, 0), std::pair(3, 3));
  }
  EXPECT_EQ(left_from(39, 0), std::pair(2, 3));
  EXPECT_EQ(left_from(1'000, 0), std::pair(1, 2));
}

TEST_F(ArchiveTest, ADamagedManifestHidesOnlyItsBackup) {
  add_full(4);
  replace("/full/40/manifest", {});
  EXPECT_TRUE(remove_expired(directory_, 1'000, 2'000, 0));
  EXPECT_TRUE(listing().damage.at(0).starts_with(directory_ + "/full/40/manifest"));
  EXPECT_EQ(read_from(2), "10");
}

TEST_F(ArchiveTest, ASecondWriterAndAForeignDirectoryAreRefused) {
  EXPECT_FALSE(ArchiveWriter::open(directory_));
  EXPECT_FALSE(ArchiveWriter::open(directory_ + "/full/10"));
}

TEST_F(ArchiveTest, AFileOfAnotherHistoryIsNamedAlthoughItsInstancesFit) {
  std::vector<std::byte> foreign;
  append_record({ArchiveRecord::Kind::kTime, Instance{7}, 70, {{.sequence = 99}, 0, {}, 0}},
                foreign);
  replace(kOpenFile, foreign);
  EXPECT_EQ(read_from(2),
            "7 /log/0000000003-8.open: does not continue this backup's log at byte 0");
}

TEST_F(ArchiveTest, ATornEndIsRemovedEvenIfLessIsWrittenInItsPlace) {
  fs::resize_file(directory_ + kOpenFile, 900);
  restart();
  ASSERT_TRUE(writer_->finish_file());
  write_through(11);
  EXPECT_EQ(read_from(2), "11");
}

TEST_F(ArchiveTest, TheLogOfADamagedBackupStaysWhileItsMomentsAreKept) {
  add_full(7);
  const std::vector<std::byte> manifest = content_of("/full/10/manifest");
  replace("/full/10/manifest", {});
  EXPECT_TRUE(remove_expired(directory_, 69, 2'000, 0));
  replace("/full/10/manifest", manifest);
  EXPECT_EQ(read_from(2), "10");
}

TEST_F(ArchiveTest, AReaderStopsAtATornEndButReportsDamageBeforeIt) {
  std::vector<std::byte> content = content_of(kOpenFile);
  for (const std::byte filler : {std::byte{0}, std::byte{1}}) {
    content.resize(content.size() + 100, filler);
    replace(kOpenFile, content);
    EXPECT_EQ(read_from(2), "10");
  }
  content[70] ^= std::byte{1};
  replace(kOpenFile, content);
  EXPECT_EQ(read_from(2), "7 /log/0000000003-8.open: is damaged at byte 66");
}

TEST_F(ArchiveTest, TheEarliestTimeOutlastsRestartsAndNewFiles) {
  for (std::uint64_t i = 11; i <= 14; ++i) {
    ASSERT_TRUE(writer_->append({.instance = Instance{i}, .time_us = 500, .earliest_us = 400}));
    ASSERT_TRUE(i == 12 ? writer_->finish_file() : writer_->sync());
    restart();
    LogCursor cursor = Archive::open(directory_)->back().read_from(Instance{i});
    EXPECT_EQ(cursor.next().value()->earliest_us, 400);
  }
}

TEST_F(ArchiveTest, ABackupFromTheFutureExpiresWithTheNextOne) {
  add_full(3);
  add_full(4);
  fs::rename(directory_ + "/full/30", directory_ + "/full/9000");
  EXPECT_TRUE(remove_expired(directory_, 39, 100, 0));
  EXPECT_EQ(listing().fulls.size(), 3U);
  EXPECT_TRUE(remove_expired(directory_, 40, 100, 0));
  EXPECT_EQ(listing().fulls.size(), 1U);
}

TEST_F(ArchiveTest, TwoHistoriesInOneDirectoryStayApart) {
  const std::string copy = std::exchange(directory_, directory_ + "/new");
  restart();
  ASSERT_TRUE(writer_->begin_at(Instance{2}, 10));
  add_full(3);
  write_through(6);
  directory_ = copy;
  fs::copy(copy + "/new/log", copy + "/log");
  EXPECT_EQ(read_from(8), "10");
  fs::copy(copy + "/new/full", copy + "/full", fs::copy_options::recursive);
  EXPECT_EQ(read_from(4), "6");
  ASSERT_TRUE(fs::remove(copy + "/full/10/log-1"));  // Release 0.6 writes no such file.
  const ArchiveListing older = Archive::open(copy)->front().listing();
  EXPECT_EQ(older.fulls.size(), 1U);
  EXPECT_EQ(older.logs.size(), 3U);
}

}  // namespace
}  // namespace annulus::recovery
