// A backup directory always holds one whole backup, uses again what it has, and shows any damage.
#include "recovery/backup/backup.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <numeric>

#include "recovery/backup/backup_writer.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::recovery {
namespace {

class BackupDirectoryTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kBytes = 64;

  static std::vector<std::uint64_t> cuts(std::uint64_t first, std::uint64_t last) {
    std::vector<std::uint64_t> all(last - first + 1);
    std::iota(all.begin(), all.end(), first);
    return all;
  }
  /// Backs up a unit that has a piece for each cut. Returns how many had to be copied.
  std::size_t back_up(const std::vector<std::uint64_t>& pieces, bool commits = true) {
    const auto writer = BackupWriter::open(directory()).value();
    damage_ = writer->reuse_earlier([](std::uint64_t) {});
    GroupRoot root{.directory = {std::byte{1}}, .units = {{.unit = 5U}}};
    std::size_t copied = 0;
    for (const std::uint64_t cut : pieces) {
      Extent extent{.cut = cut, .bytes = kBytes, .unit = 5U, .kind = ExtentKind::kPiece};
      const std::vector<std::byte> stored(sizeof extent.hash + kBytes, static_cast<std::byte>(cut));
      extent.hash = hash_of(extent, std::span{stored}.subspan(sizeof extent.hash));
      root.extents.push_back(extent);
      if (writer->has(extent)) continue;
      EXPECT_TRUE(writer->add(extent, stored));
      ++copied;
    }
    const Manifest manifest{.instance = consensus::Instance{pieces.back()},
                            .settings = {"[cluster] partitions = 1"},
                            .groups = {{consensus::kAllPartitions, "10.0.0.1:4001"}}};
    EXPECT_TRUE(!commits || writer->commit(manifest, {root}));
    return copied;
  }
  bool is_intact() const {
    const auto backup = Backup::open(directory());
    return backup && backup->verify([](std::uint64_t) {});
  }
  Manifest manifest() const { return read_manifest(directory()).value(); }
  static void flip(const std::filesystem::path& path, std::streamoff at) {
    std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
    const int byte = file.seekg(at).get();
    file.seekp(at).put(static_cast<char>(byte ^ 1));
  }
  const std::string& directory() const { return scratch_.path(); }

  tools::ScratchDirectory scratch_;
  std::vector<std::string> damage_;
};

TEST_F(BackupDirectoryTest, ManifestNamesItsBuildsInTheLineOfTheRelease) {
  back_up({1});
  Manifest written = manifest();
  written.release = "0.9.0";
  written.builds = {{.id = 0xabc}, {.id = ~std::uint64_t{0}}};
  written.builds[1].newest.of[3] = 12;
  const std::string text = to_text(written);
  EXPECT_TRUE(
      text.contains("\nrelease = 0.9.0; build 0000000000000abc versions 1; "
                    "build ffffffffffffffff versions 1,1,12\n"))
      << text;
  EXPECT_EQ(parse_manifest(text).value(), written);
}

TEST(ProgramBuild, AnotherBuildReplaysOnlyServicesWithANewVersion) {
  const ProgramBuild first{.id = 1};
  ProgramBuild second{.id = 2};
  second.newest.of[2] = 2;
  EXPECT_TRUE(first.may_replay(first, 1));
  EXPECT_FALSE(second.may_replay(first, 1));
  EXPECT_TRUE(second.may_replay(first, 2));
  EXPECT_FALSE(first.may_replay(second, 2));
}

TEST_F(BackupDirectoryTest, LaterBackupCopiesOnlyNewExtents) {
  EXPECT_EQ(back_up(cuts(1, 10)), 10U);
  EXPECT_EQ(back_up(cuts(3, 12)), 2U);
  EXPECT_EQ(back_up(cuts(3, 12)), 0U);
  EXPECT_TRUE(is_intact());
}

TEST_F(BackupDirectoryTest, ChangeOfAnyByteIsFoundEvenWhereNoExtentLies) {
  back_up(cuts(1, 4));
  back_up(cuts(2, 5));
  for (const auto& file : std::filesystem::directory_iterator(directory())) {
    for (std::streamoff at = 0; at < static_cast<std::streamoff>(file.file_size()); ++at) {
      flip(file.path(), at);
      ASSERT_FALSE(is_intact()) << file.path() << " at " << at;
      flip(file.path(), at);
    }
  }
  EXPECT_TRUE(is_intact());
}

TEST_F(BackupDirectoryTest, DamagedFileOfTheEarlierBackupIsCopiedAgain) {
  back_up(cuts(1, 10));
  back_up(cuts(1, 12));
  flip(backup_file_path(directory(), 1), 100);
  EXPECT_EQ(back_up(cuts(1, 12)), 10U);
  EXPECT_EQ(damage_.size(), 1U);
  EXPECT_TRUE(is_intact());
}

TEST_F(BackupDirectoryTest, UnfinishedBackupLeavesTheEarlierOne) {
  back_up(cuts(1, 3));
  const Manifest before = manifest();
  back_up(cuts(7, 9), false);
  EXPECT_EQ(manifest(), before);
  EXPECT_TRUE(is_intact());
}

TEST_F(BackupDirectoryTest, FileThatIsMostlyUnusedIsReplaced) {
  back_up(cuts(1, 100));
  EXPECT_EQ(back_up(cuts(98, 100)), 0U);
  EXPECT_LT(manifest().bytes(), 10 * kBytes);
  EXPECT_FALSE(std::filesystem::exists(backup_file_path(directory(), 1)));
  EXPECT_TRUE(is_intact());
}

TEST_F(BackupDirectoryTest, ManySmallFilesAreJoined) {
  for (std::uint64_t last = 1; last <= 66; ++last) back_up(cuts(1, last));
  EXPECT_LT(manifest().files.size(), 10U);
  EXPECT_TRUE(is_intact());
}

TEST_F(BackupDirectoryTest, ManifestThatIsCutShortAnywhereIsRefused) {
  back_up({1});
  const std::string text = to_text(manifest());
  EXPECT_TRUE(parse_manifest(text));
  for (std::size_t size = 0; size < text.size(); ++size) {
    EXPECT_FALSE(parse_manifest(text.substr(0, size))) << size;
  }
}

TEST_F(BackupDirectoryTest, ManifestThatOmitsADataFileIsRefused) {
  back_up({1});
  Manifest incomplete = manifest();
  incomplete.files.erase(incomplete.files.begin());
  std::ofstream(directory() + "/" + kManifestName) << to_text(incomplete);
  EXPECT_TRUE(Backup::open(directory()));
  EXPECT_FALSE(is_intact());
}

}  // namespace
}  // namespace annulus::recovery
