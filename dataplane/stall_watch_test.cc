#include "dataplane/stall_watch.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <time.h>

#include <chrono>
#include <thread>

namespace annulus::dataplane {
namespace {

Nanos time_on_cpu() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return time.tv_sec * kSecond + time.tv_nsec;
}

/// The stall lasts as long as `work` has the CPU, plus `asleep`, however busy the machine is.
StallCause cause_of(void (*work)(), Nanos asleep = 0) {
  static Nanos began = 1'000'000 * kSecond;  // No other test has stalls so late.
  began += 100 * kSecond;
  StallWatch watch(began, kMillisecond);
  const Nanos before = time_on_cpu();
  work();
  const Nanos length = time_on_cpu() - before + asleep;
  watch.on_stall(began + length, length, "worker");
  const auto stalls = stalls_of_process().latest(began);
  EXPECT_EQ(stalls.size(), 1U);
  EXPECT_STREQ(stalls.at(0).event.stage.data(), "worker");
  return stalls.at(0).event.cause;
}

TEST(StallWatch, TellsWorkFromFaultsAndFromTimeOffTheCpu) {
  const auto compute = [] {
    for (const Nanos until = time_on_cpu() + 30 * kMillisecond; time_on_cpu() < until;) {
      for (const std::uint64_t end = cycles_now() + 1'000'000; cycles_now() < end;) continue;
    }
  };
  const auto touch_new_pages = [] {
    constexpr std::size_t kBytes = 64U << 20U;
    void* const pages =
        mmap(nullptr, kBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (std::size_t at = 0; at < kBytes; at += 4'096) static_cast<volatile char*>(pages)[at] = 1;
    munmap(pages, kBytes);
  };
  const auto rest = [] { std::this_thread::sleep_for(std::chrono::milliseconds(10)); };
  EXPECT_EQ(cause_of(compute), StallCause::kWorked);
  EXPECT_EQ(cause_of(touch_new_pages), StallCause::kFaulted);
  EXPECT_EQ(cause_of(rest, 10 * kMillisecond), StallCause::kOffCpu);
}

}  // namespace
}  // namespace annulus::dataplane
