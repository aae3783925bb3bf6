#include "dataplane/dpdk/eal.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

namespace annulus::dataplane {
namespace {

/// A machine whose port hangs on the second NUMA node, which has 200 MiB of free hugepages.
class EalArgumentsTest : public testing::Test {
 protected:
  EalArgumentsTest() {
    write("bus/pci/devices/0000:81:00.0/numa_node", 1);
    write("devices/system/node/node1/hugepages/hugepages-2048kB/free_hugepages", 100);
    write("devices/system/node/has_cpu", "0-1");
    write("devices/system/node/node0/cpulist", "0-3");
    write("devices/system/node/node1/cpulist", "4-7");
  }
  ~EalArgumentsTest() override { std::filesystem::remove_all(sys); }
  void write(const std::string& file, const auto& value) const {
    std::filesystem::create_directories((sys / file).parent_path());
    std::ofstream(sys / file) << value << "\n";
  }
  bool has(std::uint32_t memory_mib, const std::string& argument) const {
    const std::vector<std::string> all = eal_arguments(eal, memory_mib, 0, sys);
    return std::find(all.begin(), all.end(), argument) != all.end();
  }

  const std::filesystem::path sys =
      std::filesystem::temp_directory_path() / ("annulus_eal_" + std::to_string(getpid()));
  EalConfig eal{.hugepages = true, .pci_devices = {"81:00.0"}};
};

TEST_F(EalArgumentsTest, MemoryIsReservedOnThePortsNumaNodeIfItFitsThere) {
  EXPECT_TRUE(has(200, "--socket-mem=0,200"));
  EXPECT_FALSE(has(200, "-m"));
  EXPECT_TRUE(has(201, "-m"));
}

TEST_F(EalArgumentsTest, TheMainThreadIsOnThePortsNodeOrElseOnTheOneWithTheMostHugepages) {
  const CpuList cpus = {1, 6, 0, 4};
  EXPECT_EQ(choose_main_cpu(eal, 300, cpus, sys).value(), 6U);
  write("devices/system/node/node0/hugepages/hugepages-2048kB/free_hugepages", 500);
  EXPECT_EQ(choose_main_cpu(eal, 200, cpus, sys).value(), 6U);
  EXPECT_EQ(choose_main_cpu(eal, 300, cpus, sys).value(), 1U);
}

TEST_F(EalArgumentsTest, ACpusetWithoutHugepagesIsRefusedIfThePortNeedsThem) {
  EXPECT_NE(choose_main_cpu(eal, 200, {2, 3}, sys).error().message.find("only on CPU 2-3"),
            std::string::npos);
  eal.hugepages = false;
  EXPECT_EQ(choose_main_cpu(eal, 200, {2, 3}, sys).value(), 2U);
}

TEST_F(EalArgumentsTest, TheLargerHugepagesOfAarch64CountToo) {
  write("devices/system/node/node1/hugepages/hugepages-32768kB/free_hugepages", 1);
  write("devices/system/node/node1/hugepages/hugepages-524288kB/free_hugepages", 1);
  EXPECT_TRUE(has(744, "--socket-mem=0,744"));
  EXPECT_TRUE(has(745, "-m"));
}

TEST_F(EalArgumentsTest, TheUsersMemoryOptionReplacesOurs) {
  eal.arguments = {"--socket-mem", "0,512"};
  EXPECT_FALSE(has(200, "--socket-mem=0,200"));
  EXPECT_FALSE(has(201, "-m"));
  EXPECT_TRUE(has(200, "0,512"));
}

}  // namespace
}  // namespace annulus::dataplane
