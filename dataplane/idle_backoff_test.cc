#include "dataplane/idle_backoff.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

namespace annulus::dataplane {
namespace {

class NamedStage final : public Stage {
 public:
  explicit NamedStage(const char* name) : name_(name) {}
  PollResult poll(Nanos, std::uint32_t) override { return {}; }
  const char* name() const override { return name_; }
  std::uint64_t upkeep_turns() const override { return upkeep_turns_; }
  void count_upkeep() { ++upkeep_turns_; }

 private:
  const char* name_;
  std::uint64_t upkeep_turns_ = 0;
};

/// A core with one stage.
struct Core {
  Core(SharedActivity& activity, const char* name) : stage(name), backoff(activity, {&stage}, 0) {}
  void work(Nanos now) {
    stage.stage_counters()[StageCounter::kUsefulTurns].add();
    backoff.note_work(now);
  }
  NamedStage stage;
  IdleBackoff backoff;
};

TEST(IdleBackoff, HeartbeatsKeepNoCoreAwake) {
  SharedActivity activity;
  Core acceptor(activity, "acceptor");
  acceptor.work(kSecond);
  EXPECT_EQ(acceptor.backoff.sleep_time(kSecond), IdleBackoff::kIdleSleep);
}

TEST(IdleBackoff, NoCoreSleepsWhileCommandsAreExecuted) {
  SharedActivity activity;
  Core acceptor(activity, "acceptor");
  Core worker(activity, "worker2");
  Nanos now = kSecond;
  for (; now < 2 * kSecond; now += IdleBackoff::kAwakeFor / 2) {
    worker.work(now);
    EXPECT_EQ(acceptor.backoff.sleep_time(now), 0);
    EXPECT_EQ(acceptor.backoff.sleep_time(now + IdleBackoff::kAwakeFor / 2 - 1), 0);
  }
  EXPECT_EQ(acceptor.backoff.sleep_time(now + IdleBackoff::kAwakeFor), IdleBackoff::kIdleSleep);
}

TEST(IdleBackoff, WorkOfAProxyShortensSleepsForAWhile) {
  SharedActivity activity;
  Core acceptor(activity, "acceptor");
  Core proxy(activity, "proxy");
  proxy.work(kSecond);
  EXPECT_EQ(acceptor.backoff.sleep_time(kSecond), IdleBackoff::kAlertSleep);
  EXPECT_EQ(acceptor.backoff.sleep_time(kSecond + IdleBackoff::kAlertFor), IdleBackoff::kIdleSleep);
}

TEST(IdleBackoff, HeartbeatsOfAProxyShortenNoSleep) {
  SharedActivity activity;
  Core proxy(activity, "proxy");
  proxy.stage.count_upkeep();
  proxy.work(kSecond);
  EXPECT_EQ(proxy.backoff.sleep_time(kSecond), IdleBackoff::kIdleSleep);
  proxy.work(kSecond);
  EXPECT_EQ(proxy.backoff.sleep_time(kSecond), IdleBackoff::kAlertSleep);
}

TEST(IdleBackoff, ActivityIsSharedThroughADirectory) {
  std::string directory = testing::TempDir() + "doze-XXXXXX";
  ASSERT_NE(mkdtemp(directory.data()), nullptr);
  const auto first = map_activity(directory);
  const auto second = map_activity(directory);
  EXPECT_FALSE(map_activity(directory + "/activity").ok());
  std::filesystem::remove_all(directory);
  ASSERT_TRUE(first.ok() && second.ok());
  Core worker(**first, "worker");
  Core hub(**second, "hub");
  worker.work(kSecond);
  for (int i = 0; i < 30'000 && hub.backoff.sleep_time(kSecond) != 0; ++i) usleep(1'000);
  EXPECT_EQ(hub.backoff.sleep_time(kSecond), 0);
}

}  // namespace
}  // namespace annulus::dataplane
