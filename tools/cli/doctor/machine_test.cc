// What `annulus doctor` says of machines that are laid out in a directory.
#include "tools/cli/doctor/machine.h"

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <thread>

#include "dataplane/frame.h"
#include "dataplane/udp/udp_socket.h"
#include "tools/cli/doctor/fake_machine.h"
#include "tools/cli/doctor/nodes.h"

namespace annulus::doctor {
namespace {

TEST_F(MachineTest, KernelsBeforeTheFirstThatDoesAreBad) {
  EXPECT_EQ(check_kernel("6.1.0-25-amd64").health, Health::kGood);
  EXPECT_EQ(check_kernel("5.10.0").health, Health::kGood);
  EXPECT_EQ(check_kernel("5.4.0-generic").health, Health::kBad);
}

TEST_F(MachineTest, HugepagesAreToldByNode) {
  const std::string pages = "/hugepages/hugepages-2048kB/";
  put("/sys/devices/system/node/node0" + pages + "nr_hugepages", "512");
  put("/sys/devices/system/node/node0" + pages + "free_hugepages", "500");
  put("/sys/devices/system/node/node1" + pages + "nr_hugepages", "0");
  const std::vector<Finding> found = check_hugepages(machine_, {{1, 1001}});
  ASSERT_EQ(found.size(), 2u);
  EXPECT_EQ(found[0].state, "512 of 2048kB, 500 free");
  EXPECT_EQ(found[0].health, Health::kGood);
  EXPECT_EQ(found[1].health, Health::kBad);
  EXPECT_NE(found[1].fix.find("node1/hugepages"), std::string::npos);
  EXPECT_EQ(check_hugepages(machine_, {})[1].health, Health::kGood);
  EXPECT_EQ(check_hugepages(machine_, {{1, 1000}})[1].health, Health::kWeak);
}

TEST_F(MachineTest, TooFewFreeHugepagesAreBad) {
  const std::string pages = "/sys/devices/system/node/node0/hugepages/hugepages-2048kB/";
  put(pages + "nr_hugepages", "512");
  put(pages + "free_hugepages", "20");
  for (const int node : {0, kAnyNumaNode}) {
    EXPECT_EQ(check_hugepages(machine_, {{node, 40}}).at(0).health, Health::kGood);
    const Finding found = check_hugepages(machine_, {{node, 51}}).at(0);
    EXPECT_EQ(found.health, Health::kBad);
    EXPECT_EQ(found.reason, "the ports here need 51 MiB, and 40 MiB are free");
    EXPECT_TRUE(found.fix.starts_with("echo 518 > ")) << found.fix;
  }
}

TEST_F(MachineTest, SmallSocketBuffersAreNamedWithTheirRemedy) {
  put("/proc/sys/net/core/rmem_max", "212992");
  put("/proc/sys/net/core/wmem_max", "8388608");
  const Finding found = check_socket_buffers(machine_);
  EXPECT_EQ(found.health, Health::kWeak);
  EXPECT_EQ(found.state, "net.core.rmem_max is 212992");
  EXPECT_EQ(found.fix, "sysctl -w net.core.rmem_max=4194304");
}

TEST_F(MachineTest, AClockThatMayChangeItsPaceIsWeak) {
  const std::string source = "/sys/devices/system/clocksource/clocksource0/current_clocksource";
  put(source, "hpet");
  put("/proc/cpuinfo", "processor : 0\nflags : fpu tsc");
  EXPECT_EQ(check_clock_source(machine_).health, Health::kWeak);
  put("/proc/cpuinfo", "processor : 0\nflags : fpu tsc constant_tsc nonstop_tsc");
  EXPECT_EQ(check_clock_source(machine_).health, Health::kGood);
  put(source, "tsc");
  put("/proc/cpuinfo", "");
  EXPECT_EQ(check_clock_source(machine_).health, Health::kGood);
  put(source, "arch_sys_counter");
  EXPECT_EQ(check_clock_source(machine_).health, Health::kGood);
}

TEST_F(MachineTest, FrequencyQuotaAndStrictMemoryAreTold) {
  put("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor", "performance");
  EXPECT_EQ(check_frequency(machine_).health, Health::kGood);
  put("/sys/devices/system/cpu/cpu1/cpufreq/scaling_governor", "powersave");
  EXPECT_EQ(check_frequency(machine_).state, "performance on 1, powersave on 1");
  EXPECT_EQ(check_frequency(machine_).health, Health::kWeak);
  put("/proc/sys/vm/overcommit_memory", "2");
  EXPECT_EQ(check_memory(machine_).health, Health::kBad);
  EXPECT_EQ(check_cpus({.cpus = {0, 1}}).health, Health::kGood);
  EXPECT_EQ(check_cpus({.cpus = {0, 1}, .quota = 1.5}).state,
            "2 usable, none isolated, and a quota of 1.5");
}

TEST_F(MachineTest, AnInterfaceIsThereForTheNodesOfThisMachine) {
  const auto config = tools::parse_config(R"(
[cluster]
id = 1
transport = "udp"
group = "239.10.0.90:7590"
durability = "disk"
[[acceptors]]
id = 1
address = "127.0.0.1:4001"
directory = ")" + root_ + R"("
log_mb = 1048576
[[replicas]]
id = 2
address = "127.0.0.1:4002"
[[proxies]]
id = 3
address = "192.0.2.1:4001"
listen = "127.0.0.1:6379"
)",
                                          "test.toml");
  ASSERT_TRUE(config) << config.error().message;
  const std::vector<Finding> found = check_nodes(machine_, *config, "");
  ASSERT_EQ(found.size(), 4u);
  EXPECT_EQ(found[0].subject, "acceptor1: multicast");
  EXPECT_EQ(found[0].health, Health::kWeak);
  EXPECT_EQ(found[0].state, "239.10.0.90:7590 through lo, no other host heard");
  EXPECT_EQ(found[1].subject, "acceptor1: MTU");
  EXPECT_EQ(found[2].subject, "acceptor1: disk");
  EXPECT_EQ(found[2].health, Health::kBad) << found[2].state;
  EXPECT_EQ(found[3].subject, "replica1: multicast");
}

TEST_F(MachineTest, WhoeverSendsToTheGroupFromAnotherHostIsHeard) {
  const auto config = tools::parse_config(R"(
[cluster]
id = 1
transport = "udp"
group = "239.10.0.91:7591"
[[acceptors]]
id = 1
address = "127.0.0.1:4001"
[[replicas]]
id = 2
address = "127.0.0.2:4001"
)",
                                          "test.toml");
  ASSERT_TRUE(config) << config.error().message;
  std::atomic<bool> done = false;  // pairs with the other thread's load; nothing hangs on the order
  std::thread coordinator([&] {
    const auto socket = dataplane::open_unicast_socket({0x7f000002, 0}, dataplane::kMtuMin);
    ASSERT_TRUE(socket);
    sockaddr_in group{};
    group.sin_family = AF_INET;
    group.sin_port = htons(7591);
    group.sin_addr.s_addr = htonl(0xef0a005b);
    while (!done) {
      sendto(socket->get(), "x", 1, 0, reinterpret_cast<const sockaddr*>(&group), sizeof group);
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
  });
  const std::vector<Finding> found = check_nodes(machine_, *config, "acceptor1");
  done = true;
  coordinator.join();
  ASSERT_EQ(found.size(), 1u);
  EXPECT_EQ(found[0].health, Health::kGood);
  EXPECT_EQ(found[0].state, "239.10.0.91:7591 through lo, heard from 127.0.0.2");
}

}  // namespace
}  // namespace annulus::doctor
