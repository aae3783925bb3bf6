// Measures the CPU time that an emulated core's turns take on the real thread.
#pragma once

#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::bench {

class TurnTimer {
 public:
  virtual ~TurnTimer() = default;
  virtual void start() = 0;
  /// Returns the cycles since start().
  virtual std::uint64_t stop() = 0;
};

/// It reads the cycle counter, and leaves out the time in which other threads had the CPU.
class ThreadTimer final : public TurnTimer {
 public:
  ThreadTimer() { take_absence(); }
  void start() override;
  std::uint64_t stop() override;

 private:
  std::uint64_t take_absence();

  const double cycles_per_nano_ = dataplane::TscClock::cycles_per_nano();
  std::uint64_t started_ = 0;
  // The cycle counter and the thread's CPU time when both were last read.
  std::uint64_t compared_cycles_ = 0;
  Nanos compared_cpu_time_ = 0;
};

}  // namespace annulus::bench
