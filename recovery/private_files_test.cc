#include "recovery/private_files.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

namespace annulus::recovery {
namespace {

class PrivateFilesTest : public ::testing::Test {
 protected:
  PrivateFilesTest() { CHECK(mkdtemp(base_.data()) != nullptr); }
  ~PrivateFilesTest() override {
    umask(former_umask_);
    std::filesystem::remove_all(base_);
  }
  std::string path(const char* name) const { return base_ + "/" + name; }
  mode_t mode(const char* name) const {
    return static_cast<mode_t>(std::filesystem::status(path(name)).permissions());
  }

 private:
  const mode_t former_umask_ = umask(0);
  std::string base_ = ::testing::TempDir() + "private-XXXXXX";
};

TEST_F(PrivateFilesTest, NewOnesAreTheOwnersWhateverTheUmask) {
  ASSERT_TRUE(make_private_directory(path("parent/node")));
  close(open_private_file(path("parent/node/log"), O_WRONLY | O_CREAT));
  EXPECT_EQ(mode("parent/node"), 0700U);
  EXPECT_EQ(mode("parent/node/log"), 0600U);
  EXPECT_NE(mode("parent") & S_IXOTH, 0U);
}

TEST_F(PrivateFilesTest, ExistingOnesAreClosedToOthersButNotToTheirGroup) {
  mkdir(path("node").c_str(), 0755);
  mkdir(path("node/lost+found").c_str(), 0700);
  close(creat(path("node/log").c_str(), 0644));
  ASSERT_TRUE(make_private_directory(path("node")));
  close(open_private_file(path("node/log"), O_RDWR));
  EXPECT_EQ(mode("node"), 0750U);
  EXPECT_EQ(mode("node/log"), 0640U);
}

TEST_F(PrivateFilesTest, ASharedDirectoryStaysOpen) {
  mkdir(path("tmp").c_str(), 01777);
  mkdir(path("home").c_str(), 0755);
  mkdir(path("home/www").c_str(), 0755);
  ASSERT_TRUE(make_private_directory(path("tmp")));
  ASSERT_TRUE(make_private_directory(path("home")));
  EXPECT_EQ(mode("tmp"), 01777U);
  EXPECT_EQ(mode("home"), 0755U);
}

TEST_F(PrivateFilesTest, AFailureLeavesItsErrno) {
  EXPECT_EQ(open_private_file(path("none/log"), O_WRONLY | O_CREAT), -1);
  EXPECT_EQ(errno, ENOENT);
}

}  // namespace
}  // namespace annulus::recovery
