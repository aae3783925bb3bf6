// Executes a command on the classes that are loaded so far, if its route cannot say which it needs
// (load_support.h). If the command meets a missing class, it is undone. The sequencer's core owns
// it.
#pragma once

#include <cstdint>
#include <functional>

#include "statemachine/execution/loading/load_support.h"
#include "statemachine/execution/worker/executor.h"

namespace annulus::statemachine {

class PartialExecution {
 public:
  /// Both outlive it.
  PartialExecution(const ExecutionContext& context, Executor& executor)
      : context_(context), executor_(executor) {}

  /// Executes and answers the command, whose descriptor is selected. Returns false, with nothing
  /// changed, if the units that are ready or `room` are not enough.
  bool execute(const SharedCommand& command, const std::function<bool(std::uint32_t)>& is_ready,
               std::uint64_t room);
  /// The room that the last command has left, or the classes that it has stopped for.
  const PartialState& state() const { return state_; }

 private:
  void describe_classes(std::uint8_t service, const std::function<bool(std::uint32_t)>& is_ready);

  const ExecutionContext& context_;
  Executor& executor_;
  PartialState state_;
  Inverses inverses_;
  HeldChanges changes_;
};

}  // namespace annulus::statemachine
