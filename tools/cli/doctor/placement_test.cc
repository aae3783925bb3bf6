#include "tools/cli/doctor/placement.h"

#include "tools/cli/doctor/fake_machine.h"

namespace annulus::doctor {
namespace {

/// A server whose card and stages are on the second of two NUMA nodes, with all in its place.
class PlacementTest : public MachineTest {
 protected:
  PlacementTest() {
    put("/sys/devices/system/node/has_cpu", "0-1");
    put("/sys/devices/system/node/node0/cpulist", "0-3");
    put("/sys/devices/system/node/node1/cpulist", "4-7");
    put_thread(70, "proxy1", 0, "0-4");
    put_thread(71, "worker2", 5, "5");
    put_thread(72, "proxy1/cpu6", 6, "6");
    put_thread(73, "iou-wrk-72", 4, "0-4");
    put_memory("N0=256 N1=2560", "N1=50");
  }
  void put_thread(int id, const std::string& name, int cpu, const std::string& allowed) const {
    const std::string task = "/proc/70/task/" + std::to_string(id);
    std::string stat = std::to_string(id) + " (" + name + ") R";
    for (int field = 4; field < 39; ++field) stat += " 9";
    put(task + "/comm", name);
    put(task + "/stat", stat + " " + std::to_string(cpu) + " 0 0");
    put(task + "/status", "Cpus_allowed:\tff\nCpus_allowed_list:\t" + allowed);
  }
  void put_memory(const std::string& ordinary, const std::string& huge) const {
    put("/proc/70/numa_maps",
        "5500 prefer:1 file=/usr/bin/annulus mapped=9000 N0=9000 kernelpagesize_kB=4\n"
        "7f00 prefer:1\n7f10 prefer:1 anon=9 dirty=9 " +
            ordinary + " kernelpagesize_kB=4\n7f20 prefer:1 file=/memfd:seg huge dirty=50 " + huge +
            " kernelpagesize_kB=2048");
  }
  Finding found(const std::string& subject) const {
    for (const Finding& each : check_placement(machine_, server_)) {
      if (each.subject == "proxy1: " + subject) return each;
    }
    return {.health = Health::kBad, .state = "absent"};
  }

  RunningServer server_{"proxy1", 70, {4, 5, 6, 7}};
};

TEST_F(PlacementTest, NamesTheCpuOfEachThreadAndTheNodesOfTheMemory) {
  EXPECT_EQ(found("stages").state, "CPU 5: worker2; CPU 6: proxy1/cpu6");
  EXPECT_EQ(found("other threads").state, "CPU 0: proxy1; CPU 4: iou-wrk-72");
  EXPECT_EQ(found("memory").state, "1 MiB on NUMA node 0, 10 MiB on NUMA node 1");
  EXPECT_EQ(found("hugepages").state, "100 MiB on NUMA node 1");
  for (const Finding& each : check_placement(machine_, server_)) {
    EXPECT_EQ(each.health, Health::kGood) << each.subject;
  }
}

TEST_F(PlacementTest, AStageAwayFromTheCardIsWeak) {
  put_thread(71, "worker2", 2, "0-7");
  EXPECT_EQ(found("stages").health, Health::kWeak);
  EXPECT_TRUE(found("stages").reason.starts_with("CPU 2 is not"));
  server_.port_cpus.clear();
  EXPECT_EQ(found("stages").health, Health::kGood);
}

TEST_F(PlacementTest, AThreadThatMayRunBesideAPinnedStageIsWeak) {
  put_thread(73, "iou-wrk-72", 4, "4-5");
  EXPECT_TRUE(found("other threads").reason.starts_with("iou-wrk-72 may run on CPU 5"));
  put_thread(71, "worker2", 5, "4-7");
  EXPECT_EQ(found("other threads").health, Health::kGood);
}

TEST_F(PlacementTest, MoreThanAFifthOfTheMemoryOnAnotherNodeIsWeak) {
  put_memory("N0=1000 N1=3000", "N0=50");
  EXPECT_EQ(found("memory").health, Health::kWeak);
  EXPECT_EQ(found("hugepages").health, Health::kWeak);
}

TEST_F(PlacementTest, TheMemoryIsNotListedOnAMachineWithOneNode) {
  put("/sys/devices/system/node/has_cpu", "0");
  EXPECT_EQ(found("memory").state, "absent");
}

TEST_F(PlacementTest, AThreadWithoutAListOfCpusIsLeftOut) {
  put_thread(73, "iou-wrk-72", 4, "");
  EXPECT_EQ(found("other threads").state, "CPU 0: proxy1");
}

TEST_F(PlacementTest, WhatCannotBeReadIsNotCalledGood) {
  put("/proc/70/numa_maps", "");
  EXPECT_EQ(found("memory").state, "not checked");
  server_.pid = 0;
  EXPECT_EQ(found("stages").state, "not checked");
}

}  // namespace
}  // namespace annulus::doctor
