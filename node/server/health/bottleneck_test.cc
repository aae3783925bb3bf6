#include "node/server/health/bottleneck.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

/// One server whose stages each have a CPU and are 40 % busy, except that `busy` is 95 % busy.
std::vector<StageLoad> server_limited_by(const std::string& busy) {
  std::vector<StageLoad> stages = {{"acceptor1", "acceptor", 1},
                                   {"replica1", "learner", 2},
                                   {"replica1", "worker", 3},
                                   {"proxy1", "proxy", 4}};
  for (StageLoad& stage : stages) stage.busy = stage.stage == busy ? 0.95 : 0.4;
  return stages;
}

bool advises(const std::vector<StageLoad>& stages, const std::string& words) {
  const Finding found = describe_bottleneck(stages).value();
  return (found.text + found.advice).find(words) != std::string::npos;
}

TEST(Bottleneck, NamesTheSaturatedStageAndItsSetting) {
  EXPECT_EQ(describe_bottleneck(server_limited_by("worker"))->text,
            "The limit is replica1.worker, which is busy 95 % on CPU 3.");
  EXPECT_TRUE(advises(server_limited_by("worker"), "worker in [cores]"));
  EXPECT_TRUE(advises(server_limited_by("proxy"), "proxy_threads"));
  EXPECT_TRUE(advises(server_limited_by("learner"), "storage in [cores]"));
  EXPECT_TRUE(advises(server_limited_by("learner"), "sender in [cores]"));
  std::vector<StageLoad> stages = server_limited_by("acceptor");
  EXPECT_TRUE(advises(stages, "transport in [cores]"));
  stages.push_back({"acceptor1", "transport", 7});
  EXPECT_TRUE(advises(stages, "mtu"));
  stages.back().busy = 1;
  EXPECT_TRUE(advises(stages, "sender in [cores]"));
}

TEST(Bottleneck, GivesNoAdviceWhileEveryCpuHasTimeLeft) {
  EXPECT_TRUE(advises(server_limited_by(""), "Nothing here is the limit"));
  EXPECT_FALSE(describe_bottleneck({}));
}

TEST(Bottleneck, AddsUpTheStagesOfOneThread) {
  std::vector<StageLoad> stages = server_limited_by("");
  stages[1].cpu = stages[2].cpu;
  stages[2].busy = 0.55;
  EXPECT_TRUE(advises(stages, "Give worker a CPU of its own"));
  stages[1].cpu = 9;
  EXPECT_TRUE(advises(stages, "Nothing here is the limit"));
}

TEST(Bottleneck, AStageThatIsNeverIdleIsTheLimitOnASharedCpu) {
  std::vector<StageLoad> stages = server_limited_by("");
  stages[2].busy = 0.5;
  stages[2].is_never_idle = true;
  EXPECT_TRUE(advises(stages, "Other processes take the rest"));
}

TEST(Bottleneck, DoesNotAdviseMoreThreadsWhileSomeAreIdle) {
  std::vector<StageLoad> stages = server_limited_by("worker");
  stages.push_back({"replica1", "worker2", 5, 0.1});
  EXPECT_TRUE(advises(stages, "also sequences"));
  std::swap(stages[2].busy, stages.back().busy);
  EXPECT_TRUE(advises(stages, "a few keys"));
}

}  // namespace
}  // namespace annulus::tools
