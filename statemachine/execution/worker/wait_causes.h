// Records for how long all workers wait for single commands, and for which ones. A turn of the
// first worker's core counts as a whole, for the first cause in it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "dataplane/clock.h"
#include "statemachine/batch/router.h"
#include "statemachine/execution/cause_table.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::statemachine {

/// Names a command for operators. A transaction is named after the part that reaches furthest.
std::string describe_command(Router& router, std::span<Service* const> services,
                             const AtomicCommand& command);

class WaitCauses {
 public:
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
  std::vector<Cause> snapshot() const { return causes_.snapshot(); }

 private:
  void end_turn(Nanos now, bool still_waiting, WorkerCounters& counters);

  const std::span<Service* const> services_;
  Router router_;
  const bool has_several_workers_;
  Nanos turn_began_ = 0;
  Cause current_;
  CauseTable causes_;
};

}  // namespace annulus::statemachine
