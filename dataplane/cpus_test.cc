#include "dataplane/cpus.h"

#include <gtest/gtest.h>
#include <linux/mempolicy.h>
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <future>
#include <thread>

#include "dataplane/threads.h"

namespace annulus::dataplane {
namespace {

TEST(CpuList, ParsesNumbersAndRanges) {
  EXPECT_EQ(parse_cpu_list("3").value(), (CpuList{3}));
  EXPECT_EQ(parse_cpu_list("2-5,9").value(), (CpuList{2, 3, 4, 5, 9}));
  EXPECT_EQ(parse_cpu_list(" 9 , 2 - 3 ,3").value(), (CpuList{2, 3, 9}));
}

TEST(CpuList, RefusesAnythingElse) {
  for (const char* text : {"", " ", ",", "1,", ",1", "1-", "-1", "5-2", "1--2", "a", "1 2", "1.5",
                           "0-99999", "99999999999"}) {
    const Result<CpuList> list = parse_cpu_list(text);
    ASSERT_FALSE(list) << text;
    EXPECT_NE(list.error().message.find("2-5,9"), std::string::npos);
  }
}

TEST(CpuList, PrintsRanges) {
  EXPECT_EQ(to_cpu_list({9, 2, 4, 3}), "2-4,9");
  EXPECT_EQ(to_cpu_list({0, 2}), "0,2");
  EXPECT_EQ(to_cpu_list({}), "");
}

TEST(Affinity, PinsAThreadOrSaysWhyNot) {
  std::thread([] {
    const std::uint32_t cpu = cpus_of_this_thread().front();
    ASSERT_TRUE(pin_this_thread(cpu));
    EXPECT_EQ(sched_getcpu(), static_cast<int>(cpu));
    for (const std::uint32_t absent : {4'000u, 1'000'000u}) {
      const Status status = pin_this_thread(absent);
      ASSERT_FALSE(status);
      EXPECT_NE(status.error().message.find(std::to_string(absent)), std::string::npos);
    }
  }).join();
}

TEST(Affinity, PlacesAThreadAndLeavesItFreeToMoveBeyondTheMaskThatItInherited) {
  std::thread([] {
    const CpuList all = cpus_of_this_thread();
    ASSERT_TRUE(pin_this_thread(all.front()));
    ASSERT_TRUE(place_this_thread(all.back(), all));
    EXPECT_EQ(cpus_of_this_thread(), all);
    EXPECT_FALSE(place_this_thread(1'000'000, all));
    EXPECT_EQ(cpus_of_this_thread(), all);
  }).join();
}

TEST(Affinity, ABackgroundThreadRunsOnTheSpareCpusOfThePinnedThreadThatStartsIt) {
  const CpuList all = cpus_of_this_thread();
  std::thread([&all] {
    const auto cpus_of_new_thread = [] {
      CpuList cpus;
      std::thread thread;
      CHECK(
          start_background_thread(thread, "test", "", [&] { cpus = cpus_of_this_thread(); }).ok());
      thread.join();
      return cpus;
    };
    ASSERT_TRUE(pin_this_thread(all.back()));
    EXPECT_EQ(cpus_of_new_thread(), all);
    set_spare_cpus({all.front()});
    EXPECT_EQ(cpus_of_new_thread(), CpuList{all.front()});
  }).join();
}

TEST(Affinity, ConfiningAProcessMovesItsThreadsExceptThoseWithAnotherMask) {
  const CpuList all = cpus_of_this_thread();
  if (all.size() < 2) GTEST_SKIP() << "This needs two CPUs.";
  std::promise<void> pinned;
  std::promise<void> confined;
  const auto afterwards = [done = confined.get_future().share()] {
    done.wait();
    return cpus_of_this_thread();
  };
  auto plain = std::async(std::launch::async, afterwards);
  auto placed = std::async(std::launch::async, [&] {
    EXPECT_TRUE(pin_this_thread(all.back()));
    pinned.set_value();
    return afterwards();
  });
  pinned.get_future().wait();
  EXPECT_TRUE(confine_process({all.front()}));
  confined.set_value();
  EXPECT_EQ(plain.get(), CpuList{all.front()});
  EXPECT_EQ(placed.get(), CpuList{all.back()});
  EXPECT_TRUE(confine_process(all));
}

int memory_policy() {
  int policy = -1;
  (void)syscall(SYS_get_mempolicy, &policy, nullptr, 0UL, nullptr, 0UL);
  return policy;
}

TEST(NumaNode, IsPreferredByLaterThreadsUnlessTheProcessHasAPolicyOfItsOwn) {
  const NumaNodes nodes = read_numa_nodes("/sys");
  if (nodes.empty() || memory_policy() != MPOL_DEFAULT) {
    GTEST_SKIP() << "This needs a kernel that lets it choose a memory policy.";
  }
  std::thread([node = nodes.begin()->first] {
    EXPECT_FALSE(prefer_numa_node(1'000));
    EXPECT_TRUE(prefer_numa_node(node));
    EXPECT_EQ(std::async(std::launch::async, memory_policy).get(), MPOL_PREFERRED);
    ASSERT_EQ(syscall(SYS_set_mempolicy, MPOL_LOCAL, nullptr, 0UL), 0);
    EXPECT_TRUE(prefer_numa_node(node));
    EXPECT_NE(memory_policy(), MPOL_DEFAULT);
    EXPECT_TRUE(prefer_numa_node(1'000)) << "it does not even try";
  }).join();
}

}  // namespace
}  // namespace annulus::dataplane
