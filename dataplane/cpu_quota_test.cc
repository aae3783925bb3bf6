// Quotas of control groups, as both versions show them.
#include "dataplane/cpu_quota.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

namespace annulus::dataplane {
namespace {

class CpuQuota : public testing::Test {
 protected:
  CpuQuota() {
    std::string path = testing::TempDir() + "annulus-quota-XXXXXX";
    directory_ = mkdtemp(path.data());
  }
  ~CpuQuota() override { std::filesystem::remove_all(directory_); }

  void write(const std::string& file, const std::string& text) {
    const std::filesystem::path path = directory_ + "/" + file;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text << '\n';
  }
  double quota(const std::string& membership) {
    write("membership", membership);
    return cpu_quota(directory_ + "/membership", directory_ + "/groups");
  }
  std::uint64_t memory(const std::string& membership) {
    write("membership", membership);
    return memory_limit_bytes(directory_ + "/membership", directory_ + "/groups");
  }
  std::uint64_t memory_free() {
    return memory_free_bytes(directory_ + "/proc", directory_ + "/groups");
  }
  CpuThrottling throttling(const std::string& membership) {
    write("membership", membership);
    return cpu_throttling(directory_ + "/membership", directory_ + "/groups");
  }

 private:
  std::string directory_;
};

TEST_F(CpuQuota, IsTheLeastOfTheGroupAndThoseAboveIt) {
  write("groups/a/cpu.max", "150000 100000");
  write("groups/a/b/cpu.max", "max 100000");
  write("groups/a/b/c/cpu.max", "400000 100000");
  write("groups/other/cpu.max", "1000 100000");
  EXPECT_DOUBLE_EQ(quota("0::/a/b/c"), 1.5);
  EXPECT_DOUBLE_EQ(quota("0::/a/b"), 1.5);
  EXPECT_DOUBLE_EQ(quota("0::/"), 0);
}

TEST_F(CpuQuota, ThrottlingIsThatOfTheGroupWithTheLeast) {
  write("groups/a/cpu.max", "50000 100000");
  write("groups/a/cpu.stat", "usage_usec 9\nnr_periods 40\nnr_throttled 30\nthrottled_usec 7");
  write("groups/a/b/cpu.max", "400000 100000");
  write("groups/a/b/cpu.stat", "nr_periods 20\nnr_throttled 0");
  EXPECT_EQ(throttling("0::/a/b").periods, 40U);
  EXPECT_EQ(throttling("0::/a/b").throttled, 30U);
}

TEST_F(CpuQuota, OfAContainerIsAtTheTopWhateverItsPath) {
  write("groups/cpu.max", "50000 100000");
  EXPECT_DOUBLE_EQ(quota("0::/"), 0.5);
  EXPECT_DOUBLE_EQ(quota("0::/docker/0123"), 0.5);
}

TEST_F(CpuQuota, OfVersion1HasFilesAndAMountOfItsOwn) {
  write("groups/cpu,cpuacct/a/cpu.cfs_quota_us", "200000");
  write("groups/cpu,cpuacct/a/cpu.cfs_period_us", "100000");
  write("groups/cpu,cpuacct/cpu.cfs_quota_us", "-1");
  write("groups/cpu,cpuacct/cpu.cfs_period_us", "100000");
  EXPECT_DOUBLE_EQ(quota("8:cpuset:/b\n7:cpu,cpuacct:/a\n0::/"), 2);
  EXPECT_DOUBLE_EQ(quota("7:cpu,cpuacct:/b"), 0);
}

TEST_F(CpuQuota, MemoryLimitsAreReadInBothVersions) {
  write("groups/a/memory.max", "8589934592");
  write("groups/a/b/memory.max", "max");
  write("groups/memory/memory.limit_in_bytes", "9223372036854771712");
  write("groups/memory/c/memory.limit_in_bytes", "1048576");
  EXPECT_EQ(memory("0::/a/b"), 8'589'934'592U);
  EXPECT_EQ(memory("4:memory:/c\n0::/"), 1'048'576U);
  EXPECT_EQ(memory("4:memory:/d\n1:cpu:/c\n0::/"), 0U);
}

TEST_F(CpuQuota, TheThrottlingThresholdIsAMemoryLimitToo) {
  write("groups/a/memory.high", "2097152");
  write("groups/a/b/memory.high", "max");
  write("groups/a/b/memory.max", "4194304");
  write("groups/a/c/memory.max", "1048576");
  EXPECT_EQ(memory("0::/a/b"), 2'097'152U);
  EXPECT_EQ(memory("0::/a/c"), 1'048'576U);
}

TEST_F(CpuQuota, FreeMemoryIsTheLeastOfTheMachineAndTheGroup) {
  write("proc/meminfo", "MemTotal: 9000 kB\nMemAvailable: 4096 kB");
  write("proc/self/status", "Name: annulus\nVmRSS: 1024 kB");
  write("proc/self/cgroup", "0::/a");
  EXPECT_EQ(memory_free(), 4U << 20U);
  write("groups/a/memory.max", "3145728");
  EXPECT_EQ(memory_free(), 2U << 20U);
  write("groups/a/memory.max", "4096");
  EXPECT_EQ(memory_free(), 0U);
}

TEST_F(CpuQuota, WithoutGroupsThereIsNone) {
  EXPECT_DOUBLE_EQ(quota(""), 0);
  EXPECT_DOUBLE_EQ(cpu_quota("/absent", "/absent"), 0);
  EXPECT_GE(cpu_quota(), 0);
}

}  // namespace
}  // namespace annulus::dataplane
