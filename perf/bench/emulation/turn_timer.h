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
  /// Returns the cycles since start() within a turn. They may include time without the CPU.
  virtual std::uint64_t elapsed() = 0;
  /// Returns the thread's page faults since the last call.
  virtual std::uint64_t take_page_faults() = 0;
};

/// It reads the cycle counter, and leaves out the time in which other threads had the CPU.
class ThreadTimer final : public TurnTimer {
 public:
  ThreadTimer() { take_absence(); }
  void start() override;
  std::uint64_t stop() override;
  std::uint64_t elapsed() override { return dataplane::cycles_now() - started_; }
  std::uint64_t take_page_faults() override;

 private:
  std::uint64_t take_absence();

  const double cycles_per_nano_ = dataplane::TscClock::cycles_per_nano();
  std::uint64_t started_ = 0;
  std::uint64_t page_faults_ = 0;
  // The cycle counter and the thread's CPU time when both were last read.
  std::uint64_t compared_cycles_ = 0;
  Nanos compared_cpu_time_ = 0;
};

/// The page faults of the process so far, without those of the calling thread.
std::uint64_t page_faults_of_other_threads();

}  // namespace annulus::bench
