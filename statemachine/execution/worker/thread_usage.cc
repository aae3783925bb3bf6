#include "statemachine/execution/worker/thread_usage.h"

#include <sys/resource.h>

#include <ctime>

namespace annulus::statemachine {

/// The times of getrusage() advance only with the kernel's tick, so the clock tells the CPU time.
ThreadUsage read_thread_usage() {
  timespec on_cpu{};
  rusage usage{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &on_cpu);
  getrusage(RUSAGE_THREAD, &usage);
  return {on_cpu.tv_sec * kSecond + on_cpu.tv_nsec, usage.ru_nvcsw, usage.ru_nivcsw};
}

}  // namespace annulus::statemachine
