#include "dataplane/stall_watch.h"

#include <sched.h>
#include <sys/resource.h>
#include <time.h>

#include <algorithm>
#include <string_view>

namespace annulus::dataplane {
namespace {

/// The kernel takes at least this long to provide a page.
constexpr Nanos kPageFaultLeast = kMicrosecond;

}  // namespace

StageName stage_name(const char* name) {
  StageName padded{};
  std::string_view(name).copy(padded.data(), padded.size() - 1);
  return padded;
}

RecentStalls& stalls_of_process() {
  static RecentStalls stalls;
  return stalls;
}

/// The times of getrusage() advance only with the kernel's tick, so the clock tells the total.
void StallWatch::restart(Nanos now) {
  timespec on_cpu{};
  rusage usage{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &on_cpu);
  getrusage(RUSAGE_THREAD, &usage);
  usage_ = {on_cpu.tv_sec * kSecond + on_cpu.tv_nsec,
            usage.ru_stime.tv_sec * kSecond + usage.ru_stime.tv_usec * kMicrosecond,
            usage.ru_minflt, usage.ru_majflt};
  read_at_ = now;
  rested_ = 0;
}

void StallWatch::on_stall(Nanos now, Nanos length, const char* stage) {
  const Usage before = usage_;
  const Nanos awake_before = std::max<Nanos>(now - length - read_at_ - rested_, 0);
  restart(now);
  const Nanos on_cpu = usage_.on_cpu - before.on_cpu - awake_before;
  const std::int64_t faults = usage_.minor_faults - before.minor_faults;
  // A single fault takes long if the kernel has to clear a huge page, or to reclaim memory.
  const Nanos in_faults =
      faults == 0
          ? 0
          : std::max(faults * kPageFaultLeast, usage_.in_kernel - before.in_kernel - awake_before);
  StallCause cause = in_faults >= on_cpu / 2 ? StallCause::kFaulted : StallCause::kWorked;
  if (on_cpu < length / 2) {
    const bool has_read_pages = usage_.major_faults != before.major_faults;
    cause = has_read_pages ? StallCause::kFaulted : StallCause::kOffCpu;
  }
  const auto cpu = static_cast<std::uint32_t>(std::max(sched_getcpu(), 0));
  stalls_of_process().add({now, length, {this_thread_token(), cpu, cause, stage_name(stage)}});
}

}  // namespace annulus::dataplane
