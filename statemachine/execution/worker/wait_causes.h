// Records for how long all workers wait for single commands, and for which ones. Workers read no
// clock, so a turn of the first worker's core counts as a whole, for the first cause in it.
#pragma once

#include <cstdint>
#include <mutex>
#include <span>
#include <string>
#include <vector>

#include "dataplane/clock.h"
#include "statemachine/batch/router.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::statemachine {

struct WaitCause {
  std::string text;  // It is printable, and has no keys or values.
  std::uint64_t commands = 0;
  std::uint64_t nanoseconds = 0;
};

class WaitCauses {
 public:
  static constexpr std::size_t kCausesMax = 16;

  WaitCauses(std::span<Service* const> services, std::uint32_t workers)
      : services_(services), router_(services), has_several_workers_(workers > 1) {}

  // The first worker's core calls these two.

  /// All workers wait for `commands` commands because of `cause`. A cause without a body stands for
  /// the memory limit.
  void note(const AtomicCommand& cause, std::uint64_t commands);
  /// Begins a turn. `still_waiting` says that the last cause continues in it.
  void on_turn(Nanos now, bool still_waiting, WorkerCounters& counters) {
    if (!current_.text.empty()) [[unlikely]] {
      end_turn(now, still_waiting, counters);
    }
    turn_began_ = now;
  }

  /// Any thread: the causes that have taken the most time since the start, the worst first.
  std::vector<WaitCause> snapshot() const;

 private:
  std::string describe(const AtomicCommand& cause);
  void end_turn(Nanos now, bool still_waiting, WorkerCounters& counters);

  const std::span<Service* const> services_;
  Router router_;
  const bool has_several_workers_;
  Nanos turn_began_ = 0;
  WaitCause current_;
  mutable std::mutex mutex_;  // It guards causes_. The worker never waits for it.
  std::vector<WaitCause> causes_;
};

}  // namespace annulus::statemachine
