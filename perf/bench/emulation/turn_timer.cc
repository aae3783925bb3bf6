#include "perf/bench/emulation/turn_timer.h"

#include <sys/resource.h>

#include <algorithm>
#include <ctime>
#include <utility>

namespace annulus::bench {
namespace {

/// Reading the CPU time takes a system call, so shorter turns count in full.
constexpr Nanos kCheckedTurnMin = 50 * kMicrosecond;
/// An absence is noticed within this time, so that it is not taken off a much later turn.
constexpr Nanos kCompareEvery = 200 * kMicrosecond;

std::uint64_t page_faults_of(int who) {
  rusage usage{};
  getrusage(who, &usage);
  return static_cast<std::uint64_t>(usage.ru_minflt + usage.ru_majflt);
}

}  // namespace

std::uint64_t page_faults_of_other_threads() {
  const std::uint64_t own = page_faults_of(RUSAGE_THREAD);
  return page_faults_of(RUSAGE_SELF) - own;
}

std::uint64_t ThreadTimer::take_page_faults() {
  const std::uint64_t before = std::exchange(page_faults_, page_faults_of(RUSAGE_THREAD));
  return page_faults_ - before;
}

void ThreadTimer::start() {
  started_ = dataplane::cycles_now();
  if (static_cast<double>(started_ - compared_cycles_) < kCompareEvery * cycles_per_nano_) return;
  take_absence();
  started_ = dataplane::cycles_now();
}

std::uint64_t ThreadTimer::stop() {
  const std::uint64_t cycles = dataplane::cycles_now() - started_;
  if (static_cast<double>(cycles) < kCheckedTurnMin * cycles_per_nano_) return cycles;
  return cycles - std::min(cycles - 1, take_absence());
}

/// Returns the cycles for which the thread has not run since the last call.
std::uint64_t ThreadTimer::take_absence() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  const Nanos cpu_time = time.tv_sec * kSecond + time.tv_nsec;
  const std::uint64_t cycles = dataplane::cycles_now();
  const std::uint64_t passed = cycles - compared_cycles_;
  const auto present = static_cast<std::uint64_t>(
      static_cast<double>(cpu_time - compared_cpu_time_) * cycles_per_nano_);
  compared_cycles_ = cycles;
  compared_cpu_time_ = cpu_time;
  return passed - std::min(passed, present);
}

}  // namespace annulus::bench
