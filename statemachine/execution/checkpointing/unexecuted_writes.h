// Records writes that wait for a key class in the tail of that class, so that a cut can be made
// before the class is loaded. A later load executes them from there. The outcome is the same,
// because it depends only on the class, and because the memory for each write was set aside.
//
// The hash of such a class is unknown until it is loaded, so the cut has only a bound on its
// weight. The sequencer's core owns this class.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/execution/worker/executor.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {

class UnexecutedWrites {
 public:
  /// Nothing may have been loaded of the link's root yet. The arguments outlive it.
  UnexecutedWrites(ExecutionContext& context, Executor& executor);

  /// Whether the unit's tail can do without executing the task. That is so for reads, for writes to
  /// one class that are not transactions, and for ticks.
  bool can_record(std::uint32_t unit, const Task& task) const;
  /// Appends the task to the unit's piece of `cut`, unless it changes nothing there.
  void record(Cut& cut, std::uint32_t unit, const Descriptor& batch, const Task& task);

 private:
  bool is_held(std::uint32_t unit) const;

  ExecutionContext& context_;
  Executor& executor_;
  std::vector<std::uint64_t> weights_max_;  // by unit
};

}  // namespace annulus::statemachine
