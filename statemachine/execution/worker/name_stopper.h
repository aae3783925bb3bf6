// Stops a named session at a write that its service refuses for lack of memory
// (docs/internals/named-sessions.md). The sequencer has admitted the whole descriptor by then, and
// waits for it. The first worker calls this class, and shares its core with the sequencer.
#pragma once

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/worker/service_caller.h"

namespace annulus::statemachine {

class NameStopper {
 public:
  /// The arguments outlive it.
  NameStopper(ExecutionContext& context, Router& router) : context_(context), router_(router) {}

  /// Whether the descriptor's writes have to be executed one by one, with the following calls.
  static bool is_needed_for(const Descriptor& descriptor) {
    return descriptor.is_uncharged && !descriptor.named_runs.empty();
  }
  /// Whether the write must not be executed, because its session has stopped at an earlier one.
  bool holds_back(const CommandHeader& write) const {
    return context_.state.sessions.has_met_limit(write.session);
  }
  /// Takes a write of any session that has just ended with kNoSpace, and changes its outcome if the
  /// session stops there.
  void on_no_space(const Descriptor& descriptor, const CommandHeader& header,
                   const AtomicCommand& write, Outcome& outcome);

 private:
  bool is_limit_the_cause(const AtomicCommand& write);

  ExecutionContext& context_;
  Router& router_;
};

}  // namespace annulus::statemachine
