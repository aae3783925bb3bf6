// Core plans on machines of several shapes, and the errors they give.
#include "dataplane/core_map.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

namespace annulus::dataplane {
namespace {

using Cpus = std::vector<std::uint32_t>;

Host host(std::uint32_t cpus) {
  Host host;
  for (std::uint32_t cpu = 0; cpu < cpus; ++cpu) host.online.push_back(cpu);
  host.cpus = host.online;
  return host;
}

const Placement kReplica[] = {{"replica1", "network"}, {"replica1", "worker"}};

TEST(CorePlan, FollowsTheMapAndSpinsWhenCpusAreLeftOver) {
  const Placement placements[] = {{"replica1", "network"},
                                  {"replica1", "worker"},
                                  {"replica1", "worker"},
                                  {"replica1", "worker"}};
  const Result<CorePlan> plan =
      plan_cores({.roles = {{"network", {1}}, {"worker", {2, 3}}}}, placements, host(8));
  ASSERT_TRUE(plan);
  EXPECT_EQ(to_string(plan.value(), placements),
            "cpu 1   spin  replica1.network\n"
            "cpu 2   spin  replica1.worker replica1.worker\n"
            "cpu 3   spin  replica1.worker\n");
}

TEST(CorePlan, ANodesOwnRoleWins) {
  const Placement placements[] = {{"replica1", "worker"}, {"replica2", "worker"}};
  const Result<CorePlan> plan =
      plan_cores({.roles = {{"worker", {1}}, {"replica2.worker", {3}}}}, placements, host(4));
  ASSERT_TRUE(plan);
  EXPECT_EQ(to_string(plan.value(), placements),
            "cpu 1   spin  replica1.worker\n"
            "cpu 3   spin  replica2.worker\n");
}

TEST(CorePlan, WorkersOfANodeTakeTheListInTurnAndTheNextNodeBeginsOneFurther) {
  const Placement placements[] = {{"replica1", "worker"},
                                  {"replica1", "worker2"},
                                  {"replica2", "worker"},
                                  {"replica2", "worker2"}};
  const Result<CorePlan> plan = plan_cores({.roles = {{"worker", {1, 3}}}}, placements, host(4));
  ASSERT_TRUE(plan);
  EXPECT_EQ(to_string(plan.value(), placements),
            "cpu 1   spin  replica1.worker replica2.worker2\n"
            "cpu 3   spin  replica1.worker2 replica2.worker\n");
}

TEST(CorePlan, AllStagesMayShareOneCpu) {
  const Result<CorePlan> plan =
      plan_cores({.roles = {{"network", {0}}, {"worker", {0}}}}, kReplica, host(1));
  ASSERT_TRUE(plan);
  EXPECT_EQ(to_string(plan.value(), kReplica), "cpu 0   yield replica1.network replica1.worker\n");
}

TEST(CorePlan, IsolatedCpusSpinAndTheConfigOverrules) {
  Host both = host(2);
  both.isolated = {1};
  const CoreMap map{.roles = {{"network", {0}}, {"worker", {1}}}};
  const Result<CorePlan> plan = plan_cores(map, kReplica, both);
  ASSERT_TRUE(plan);
  EXPECT_EQ(plan.value().cores[0].idle, IdlePolicy::kYield);
  EXPECT_EQ(plan.value().cores[1].idle, IdlePolicy::kSpin);

  CoreMap sleepy = map;
  sleepy.idle = IdlePolicy::kSleep;
  const Result<CorePlan> resting = plan_cores(sleepy, kReplica, both);
  ASSERT_TRUE(resting);
  ASSERT_FALSE(resting.value().cores.empty());
  for (const auto& core : resting.value().cores) EXPECT_EQ(core.idle, IdlePolicy::kSleep);
}

TEST(CorePlan, AutoGivesEachStageACpuWhileThereAreEnough) {
  const Result<CorePlan> plan = plan_cores({}, kReplica, host(8));
  ASSERT_TRUE(plan);
  ASSERT_EQ(plan.value().cores.size(), 2u);
  for (const auto& core : plan.value().cores) {
    EXPECT_EQ(core.placements.size(), 1u);
    EXPECT_EQ(core.idle, IdlePolicy::kYield);
  }
}

TEST(CorePlan, AutoAvoidsCpusThatTheMapNames) {
  Host three = host(3);
  const Result<CorePlan> plan = plan_cores({.roles = {{"worker", {0}}}}, kReplica, three);
  ASSERT_TRUE(plan);
  EXPECT_EQ(to_string(plan.value(), kReplica),
            "cpu 0   spin  replica1.worker\ncpu 1   yield replica1.network\n");
  const Result<CorePlan> one = plan_cores({.roles = {{"worker", {0}}}}, kReplica, host(1));
  ASSERT_TRUE(one);
  EXPECT_EQ(one.value().cores.size(), 1u);
}

TEST(CorePlan, AutoBalancesByWeight) {
  const Placement placements[] = {{"client1", "client", 3},
                                  {"acceptor1", "network", 1},
                                  {"acceptor2", "network", 1},
                                  {"replica1", "worker", 4}};
  const Result<CorePlan> plan = plan_cores({}, placements, host(3));
  ASSERT_TRUE(plan);
  EXPECT_EQ(to_string(plan.value(), placements),
            "cpu 0   yield acceptor2.network replica1.worker\n"
            "cpu 1   yield client1.client acceptor1.network\n");
}

TEST(CorePlan, AutoLeavesOneCpuToEverythingElse) {
  const Result<CorePlan> plan = plan_cores({}, kReplica, host(2));
  ASSERT_TRUE(plan);
  EXPECT_EQ(to_string(plan.value(), kReplica), "cpu 0   yield replica1.network replica1.worker\n");
}

TEST(CorePlan, ProcessesOfOneHostTakeTheirShareAndYield) {
  Host shared = host(2);
  shared.processes = 6;
  std::array<int, 2> uses{};
  for (shared.process = 0; shared.process < 6; ++shared.process) {
    const Result<CorePlan> plan = plan_cores({}, kReplica, shared);
    ASSERT_TRUE(plan);
    ASSERT_EQ(plan.value().cores.size(), 1u);  // its stages share one thread
    EXPECT_EQ(plan.value().cores[0].idle, IdlePolicy::kYield);
    ++uses[plan.value().cores[0].cpu];
  }
  EXPECT_EQ(uses, (std::array<int, 2>{3, 3}));
}

TEST(CorePlan, ProcessesThatShareCpusSleepIfWhatArrivesWakesThem) {
  Host shared = host(2);
  shared.wakes = true;
  const auto idle = [&](const CoreMap& map) {
    const Result<CorePlan> plan = plan_cores(map, kReplica, shared);
    EXPECT_TRUE(plan);
    return plan.value().cores[0].idle;
  };
  shared.processes = 2;
  EXPECT_EQ(idle({}), IdlePolicy::kYield);  // a CPU for each
  shared.processes = 3;
  EXPECT_EQ(idle({}), IdlePolicy::kSleep);
  EXPECT_EQ(idle({.idle = IdlePolicy::kYield}), IdlePolicy::kYield);
  // What one stage gives to another wakes nobody on another CPU.
  EXPECT_EQ(idle({.roles = {{"network", {0}}, {"worker", {1}}}}), IdlePolicy::kYield);
}

TEST(CorePlan, UsesNoMoreCpusThanTheQuotaPaysForAndSleepsIfPollingWouldUseItUp) {
  Host limited = host(8);
  const auto plan = [&](const CoreMap& map) { return plan_cores(map, kReplica, limited).value(); };
  limited.quota = 0.5;
  ASSERT_EQ(plan({}).cores.size(), 1u);
  EXPECT_EQ(plan({}).cores[0].idle, IdlePolicy::kSleep);
  EXPECT_EQ(plan({.idle = IdlePolicy::kYield}).cores[0].idle, IdlePolicy::kYield);
  limited.quota = 1.5;
  ASSERT_EQ(plan({}).cores.size(), 1u);
  EXPECT_EQ(plan({}).cores[0].idle, IdlePolicy::kYield);
  limited.quota = 3;
  EXPECT_EQ(plan({}).cores.size(), 2u);
  const CoreMap named{.roles = {{"network", {1}}, {"worker", {2}}}};
  EXPECT_EQ(plan(named).cores[0].idle, IdlePolicy::kSpin);
  limited.quota = 2;
  EXPECT_EQ(plan(named).cores[0].idle, IdlePolicy::kSleep);
}

TEST(CorePlan, StaysOnlyOnCpusThatAreNamedOrIsolated) {
  Host three = host(3);
  three.isolated = {2};
  const Placement placements[] = {{"a", "one"}, {"a", "two"}, {"a", "three"}};
  const Result<CorePlan> plan =
      plan_cores({.roles = {{"one", {0}}, {"three", {2}}}}, placements, three);
  ASSERT_TRUE(plan);
  ASSERT_EQ(plan.value().cores.size(), 3u);
  EXPECT_TRUE(plan.value().cores[0].stays);
  EXPECT_FALSE(plan.value().cores[1].stays);
  EXPECT_TRUE(plan.value().cores[2].stays);
}

TEST(CorePlan, ProcessesWithRoomDoNotOverlap) {
  Host shared = host(8);
  shared.processes = 2;
  Cpus used;
  for (shared.process = 0; shared.process < 2; ++shared.process) {
    const Result<CorePlan> plan = plan_cores({}, kReplica, shared);
    ASSERT_TRUE(plan);
    for (const auto& core : plan.value().cores) {
      used.push_back(core.cpu);
    }
  }
  EXPECT_EQ(to_cpu_list(used), "0-1,4-5");
}

/// Its device is on the second socket.
Host two_sockets() {
  Host both = host(8);
  both.cpus = {4, 5, 6, 7, 1, 2, 3, 0};
  both.near = {4, 5, 6, 7};
  both.numa_nodes = {{0, {0, 1, 2, 3}}, {1, both.near}};
  return both;
}

TEST(CorePlan, AutomaticStagesShareTheCpusOfTheDevicesNodeAndMoveOnlyAmongThem) {
  const std::vector<Placement> placements(6, {"replica1", "worker"});
  const CorePlan plan = plan_cores({}, placements, two_sockets()).value();
  ASSERT_EQ(plan.cores.size(), 3u);
  for (const CorePlan::Core& core : plan.cores) {
    EXPECT_GE(core.cpu, 4u);
    EXPECT_EQ(to_cpu_list(core.allowed), "4-7");
  }
}

TEST(CorePlan, OtherThreadsGetTheCpusWhereNoStagePollsAndThatAreNotIsolated) {
  Host machine = two_sockets();
  const auto spare = [&](const CoreMap& map) {
    return to_cpu_list(plan_cores(map, kReplica, machine).value().spare_cpus);
  };
  EXPECT_EQ(spare({}), "0-3,6-7");
  EXPECT_EQ(spare({.roles = {{"network", {7}}, {"worker", {7}}}}), "0-6");
  machine.isolated = {4, 5, 6};
  EXPECT_EQ(spare({}), "0-3,7");
  machine.cpus = machine.near = machine.isolated;
  EXPECT_EQ(spare({}), "6");
}

TEST(CorePlan, OtherThreadsShareCpusWithStagesOnACrowdedMachine) {
  Host machine = host(2);
  const auto spare = [&](const CoreMap& map) {
    return to_cpu_list(plan_cores(map, kReplica, machine).value().spare_cpus);
  };
  const CoreMap both{.roles = {{"network", {0}}, {"worker", {1}}}};
  EXPECT_EQ(spare({}), "0-1");
  EXPECT_EQ(spare(both), "0-1");
  machine.isolated = {1};
  EXPECT_EQ(spare(both), "0");
  machine = host(8);
  machine.processes = 2;
  EXPECT_EQ(spare({}), "0-7");
}

TEST(CorePlan, MemoryComesFromTheNodeOfTheStagesOrElseFromThatOfTheDevice) {
  Host machine = two_sockets();
  const auto node = [&](const CoreMap& map) {
    return plan_cores(map, kReplica, machine).value().memory_node;
  };
  const CoreMap far{.roles = {{"network", {1}}, {"worker", {2}}}};
  EXPECT_EQ(node({}), 1u);
  EXPECT_EQ(node(far), 0u);
  EXPECT_EQ(node({.roles = {{"network", {1}}}}), 1u);
  machine.near.clear();
  EXPECT_EQ(node({}), std::nullopt);
  EXPECT_EQ(node(far), 0u);
  machine.numa_nodes = {{0, machine.online}};
  EXPECT_EQ(node(far), std::nullopt);
}

TEST(CorePlan, ErrorsNameRoleCpuAndWhatThereIs) {
  const Result<CorePlan> absent = plan_cores({.roles = {{"worker", {7}}}}, kReplica, host(2));
  ASSERT_FALSE(absent);
  EXPECT_EQ(absent.error().message, "[cores] worker: there is no CPU 7; this machine has 0-1");

  Host limited = host(4);
  limited.cpus = {2, 3};
  const Result<CorePlan> barred =
      plan_cores({.roles = {{"replica1.network", {1}}}}, kReplica, limited);
  ASSERT_FALSE(barred);
  EXPECT_NE(barred.error().message.find("[cores] replica1.network"), std::string::npos);
  EXPECT_NE(barred.error().message.find("only on 2-3"), std::string::npos);
}

TEST(Host, OfThisMachineHoldsTogether) {
  const Host here = this_host();
  ASSERT_FALSE(here.cpus.empty());
  for (const std::uint32_t cpu : here.cpus) {
    EXPECT_EQ(std::count(here.online.begin(), here.online.end(), cpu), 1);
  }
}

TEST(ThisHost, PrefersTheCpusNearItsDevice) {
  const Host anywhere = this_host();
  const std::uint32_t lowest = anywhere.online.front();
  if (anywhere.cpus.front() == lowest || std::ranges::count(anywhere.cpus, lowest) == 0) {
    GTEST_SKIP() << "This needs the lowest CPU and another physical core.";
  }
  const std::string device = testing::TempDir() + "annulus-device-" + std::to_string(getpid());
  std::filesystem::create_directory(device);
  EXPECT_EQ(this_host(device).cpus, anywhere.cpus);
  std::ofstream(device + "/local_cpulist") << lowest << "\n";
  EXPECT_EQ(this_host(device).cpus.front(), lowest);
  EXPECT_EQ(this_host(device).near, Cpus{lowest});
  EXPECT_TRUE(anywhere.near.empty());
  std::filesystem::remove_all(device);
}

}  // namespace
}  // namespace annulus::dataplane
