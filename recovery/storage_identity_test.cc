// What tells one block device from another, in directories that are laid out as those of sysfs.
#include "recovery/storage_identity.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "tools/cli/process/scratch_directory.h"

namespace annulus::recovery {
namespace {

class StorageIdentityTest : public testing::Test {
 protected:
  std::filesystem::path path(const std::string& name) const { return scratch_.path() + "/" + name; }
  void write(const std::string& name, const std::string& line) const {
    std::filesystem::create_directories(path(name).parent_path());
    std::ofstream(path(name)) << line << "\n";
  }
  std::uint64_t identity(const std::string& device) const {
    return block_device_identity(path(device));
  }

  tools::ScratchDirectory scratch_;
};

TEST_F(StorageIdentityTest, DiskIsKnownByItsSerialAndNotByItsNumber) {
  write("vda/serial", "volume-1");
  write("vda/dev", "254:0");
  write("vda/vda1/partition", "1");
  write("vdb/serial", "volume-1");
  write("vdb/dev", "254:16");
  write("vdc/serial", "volume-2");
  write("vdd/serial", "");
  EXPECT_EQ(identity("vda"), identity("vdb"));
  EXPECT_EQ(identity("vda/vda1"), identity("vda"));
  EXPECT_NE(identity("vda"), identity("vdc"));
  EXPECT_EQ(identity("vdd"), 0U);
}

TEST_F(StorageIdentityTest, LogicalVolumeIsKnownByItsUuidAndItsDisks) {
  write("dm-0/dm/uuid", "LVM-data");
  write("dm-0/slaves/sda/device/wwid", "naa.1");
  const std::uint64_t original = identity("dm-0");
  write("dm-0/slaves/sdb/device/wwid", "naa.1");
  EXPECT_EQ(identity("dm-0"), original) << "a second path leads to the same disk";
  write("dm-1/dm/uuid", "LVM-snapshot");
  write("dm-1/slaves/sda/device/wwid", "naa.1");
  EXPECT_NE(identity("dm-1"), original);
  write("dm-2/dm/uuid", "LVM-data");
  write("dm-2/slaves/sda/device/wwid", "naa.2");
  EXPECT_NE(identity("dm-2"), original);
}

TEST_F(StorageIdentityTest, LoopDeviceIsKnownByItsImageAndNotByThatOnesName) {
  write("image", "blocks");
  write("loop0/loop/backing_file", path("image"));
  const std::uint64_t original = identity("loop0");
  std::filesystem::rename(path("image"), path("renamed"));
  EXPECT_EQ(identity("loop0"), 0U);
  std::filesystem::copy_file(path("renamed"), path("image"));
  EXPECT_NE(identity("loop0"), original);
  write("loop0/loop/backing_file", path("renamed"));
  EXPECT_EQ(identity("loop0"), original);
}

}  // namespace
}  // namespace annulus::recovery
