// Executes a command that has escaped from its guessed route, once all workers have stopped at it
// (guess_board.h), and then lets them continue. The sequencer's core owns it.
#pragma once

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/sequencer/publisher.h"
#include "statemachine/execution/sequencer/sequencer.h"
#include "statemachine/execution/worker/executor.h"

namespace annulus::statemachine {

class EscapeHandler {
 public:
  /// `executor` is that of the first worker. All arguments outlive it.
  EscapeHandler(ExecutionContext& context, Sequencer& sequencer, Publisher& publisher,
                Executor& executor)
      : context_(context), sequencer_(sequencer), publisher_(publisher), executor_(executor) {}

  /// Returns true if it has executed a command.
  bool poll();

 private:
  ExecutionContext& context_;
  Sequencer& sequencer_;
  Publisher& publisher_;
  Executor& executor_;
};

}  // namespace annulus::statemachine
