#include "perf/bench/harness/child.h"

#include <gtest/gtest.h>

#include <chrono>
#include <csignal>
#include <filesystem>
#include <thread>

namespace annulus::bench {
namespace {

/// A server logs during a measurement, and would stop answering if it had to wait for a reader.
TEST(Child, GoesOnWhileNobodyReadsItsOutput) {
  const ScratchDirectory directory;
  const std::string mark = directory.path() + "/written";
  Child child({"sh", "-c", "head -c 2000000 /dev/zero && touch \"$0\"", mark});
  for (int i = 0; i < 2'000 && !std::filesystem::exists(mark); ++i) {
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  EXPECT_TRUE(std::filesystem::exists(mark));
  const auto output = child.finish(60);
  ASSERT_TRUE(output.ok());
  EXPECT_EQ(output->size(), 2'000'000U);
}

TEST(Child, ReportsTheOutputOfAProgramThatFails) {
  Child child({"sh", "-c", "echo first; echo second >&2; exit 3"});
  EXPECT_TRUE(child.await("second", 60).ok());
  const Status serves = child.await("ready", 60);
  ASSERT_FALSE(serves.ok());
  EXPECT_EQ(serves.error().message, "sh does not serve; its output: first\nsecond\n");
  EXPECT_FALSE(child.finish(60).ok());
}

TEST(Child, IsStoppedIfItTakesTooLong) {
  Child child({"sleep", "600"});
  EXPECT_FALSE(child.await("ready", 0).ok());
  EXPECT_FALSE(child.ended());
  EXPECT_FALSE(child.finish(0).ok());
  EXPECT_TRUE(child.ended());
}

TEST(Child, DoesNotInheritBlockedSignals) {
  sigset_t terminate;
  sigset_t before;
  sigemptyset(&terminate);
  sigaddset(&terminate, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &terminate, &before);
  Child child({"grep", "SigBlk", "/proc/self/status"});
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  const auto output = child.finish(60);
  ASSERT_TRUE(output.ok());
  EXPECT_EQ(*output, "SigBlk:\t0000000000000000\n");
}

}  // namespace
}  // namespace annulus::bench
