#include "dataplane/stall_watch.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <chrono>
#include <thread>

namespace annulus::dataplane {
namespace {

Nanos time_on_cpu() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return time.tv_sec * kSecond + time.tv_nsec;
}

void compute_for(Nanos length) {
  for (const Nanos until = time_on_cpu() + length; time_on_cpu() < until;) {
    for (const std::uint64_t end = cycles_now() + 1'000'000; cycles_now() < end;) continue;
  }
}

/// The stall lasts as long as `work` has the CPU, plus `asleep`, however busy the machine is.
/// `earlier_work` runs between the watch's last reading and the stall.
StallCause cause_of(void (*work)(), Nanos asleep = 0, void (*earlier_work)() = nullptr) {
  static Nanos began = 1'000'000 * kSecond;  // No other test has stalls so late.
  began += 100 * kSecond;
  StallWatch watch(began, kMillisecond);
  const Nanos read_at = time_on_cpu();
  if (earlier_work != nullptr) earlier_work();
  const Nanos before = time_on_cpu();
  work();
  const Nanos length = time_on_cpu() - before + asleep;
  watch.on_stall(began + (before - read_at) + length, length, "worker");
  const auto stalls = stalls_of_process().latest(began);
  EXPECT_EQ(stalls.size(), 1U);
  EXPECT_STREQ(stalls.at(0).event.stage.data(), "worker");
  return stalls.at(0).event.cause;
}

TEST(StallWatch, TellsWorkFromFaultsAndFromTimeOffTheCpu) {
  const auto compute = [] { compute_for(30 * kMillisecond); };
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

TEST(StallWatch, WorkBeforeAStallIsNotItsCause) {
  const auto compute = [] { compute_for(30 * kMillisecond); };
  EXPECT_EQ(cause_of([] {}, 30 * kMillisecond, compute), StallCause::kOffCpu);
}

TEST(StallWatch, SystemCallsBeforeAStallAreNotTakenForItsFaults) {
  const auto call_the_kernel = [] {
    std::array<char, 16'384> bytes{};
    for (const Nanos until = time_on_cpu() + 60 * kMillisecond; time_on_cpu() < until;) {
      ASSERT_GT(syscall(SYS_getrandom, bytes.data(), bytes.size(), 0), 0);
    }
  };
  const auto compute_with_one_fault = [] {
    void* const page = mmap(nullptr, 1, PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    *static_cast<volatile char*>(page) = 1;
    munmap(page, 1);
    compute_for(60 * kMillisecond);
  };
  // The kernel estimates its share from a thread's whole life, so this one has to be new.
  std::thread([&] {
    EXPECT_EQ(cause_of(compute_with_one_fault, 0, call_the_kernel), StallCause::kWorked);
  }).join();
}

}  // namespace
}  // namespace annulus::dataplane
