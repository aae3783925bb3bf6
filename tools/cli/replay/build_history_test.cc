// A continuous backup attributes each instance to every build that may have executed it.
#include "tools/cli/replay/build_history.h"

#include <gtest/gtest.h>

#include <fstream>

#include "tools/cli/process/scratch_directory.h"

namespace annulus::tools {
namespace {

class BuildHistoryTest : public testing::Test {
 protected:
  using Ids = std::vector<std::uint64_t>;

  void observe(const Ids& ids, std::uint64_t passed, std::uint64_t reached) {
    std::vector<recovery::ProgramBuild> running;
    for (const std::uint64_t id : ids) running.push_back({.id = id});
    history_.observe(running, consensus::Instance{passed}, consensus::Instance{reached});
  }
  Ids builds_at(std::uint64_t instance) const {
    Ids ids;
    for (const BuildHistory::Period& each : history_.periods()) {
      if (each.contains(consensus::Instance{instance})) ids.push_back(each.build.id);
    }
    return ids;
  }

  BuildHistory history_;
};

TEST_F(BuildHistoryTest, InstancesBetweenTwoObservationsBelongToBothBuilds) {
  observe({1}, 10, 10);
  observe({1}, 10, 20);
  observe({2}, 20, 30);
  EXPECT_EQ(builds_at(10), Ids{});
  EXPECT_EQ(builds_at(20), Ids{1});
  EXPECT_EQ(builds_at(21), (Ids{1, 2}));
  EXPECT_EQ(builds_at(30), (Ids{1, 2}));
  EXPECT_EQ(builds_at(31), Ids{2});
  history_.forget_before(consensus::Instance{31});
  EXPECT_EQ(history_.periods().size(), 1U);
}

TEST_F(BuildHistoryTest, RollingDeploymentIsOneChangeThatEndsWithTheOldBuild) {
  observe({1}, 10, 10);
  observe({1, 2}, 10, 20);
  EXPECT_EQ(raw(history_.last_change()), 0U);
  observe({2}, 20, 30);
  EXPECT_EQ(raw(history_.last_change()), 30U);
  observe({1}, 40, 50);
  EXPECT_EQ(builds_at(35), Ids{2});
  EXPECT_EQ(builds_at(51), Ids{1});
}

TEST_F(BuildHistoryTest, FileIsReadBackUnlessItIsDamaged) {
  const ScratchDirectory scratch;
  observe({1}, 10, 10);
  observe({2}, 20, 30);
  ASSERT_TRUE(history_.write(scratch.path(), 0xab));
  EXPECT_EQ(BuildHistory::read(scratch.path(), 0xab).value(), history_);
  EXPECT_EQ(BuildHistory::read(scratch.path(), 0xcd).value(), BuildHistory());
  std::fstream(scratch.path() + "/builds-ab", std::ios::in | std::ios::out).put('2');
  EXPECT_FALSE(BuildHistory::read(scratch.path(), 0xab));
}

}  // namespace
}  // namespace annulus::tools
