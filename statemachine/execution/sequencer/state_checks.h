// Stops the workers between two values whenever the state is to be hashed: for a thread that has
// asked for its hashes, and for the StateAuditor. It runs on the sequencer's core.
#pragma once

#include <memory>
#include <vector>

#include "statemachine/execution/sequencer/sequencer.h"
#include "statemachine/state_hash.h"
#include "statemachine/storage/state_auditor.h"

namespace annulus::statemachine {

class StateChecks {
 public:
  /// `exchange` may be null if the options turn the auditor off. All arguments outlive it.
  StateChecks(ExecutionContext& context, Sequencer& sequencer, const Publisher& publisher,
              consensus::StateExchange* exchange, WorkerCounters& counters);

  /// Call it at the start of every turn, also of those in which nothing may be executed.
  void on_turn(Nanos now) {
    if (auditor_ != nullptr) auditor_->on_turn(now);
  }
  /// Does what is due. Returns false if no delivery may be taken in this turn.
  bool resume(Nanos now);
  /// Runs the checks that are due before `instance`. Returns false if that instance has to wait.
  bool may_take(consensus::Instance instance, Nanos now);
  /// When resume() has to be called even if nothing arrives.
  Nanos deadline() const;

  StateHashExchange& requests() { return requests_; }
  const StateHashExchange& requests() const { return requests_; }
  /// Null if the state is not verified.
  StateAuditor* auditor() { return auditor_.get(); }

 private:
  bool is_state_incomplete() const;
  bool is_request_due() const;
  bool answer_request();

  ExecutionContext& context_;
  Sequencer& sequencer_;
  const Publisher& publisher_;
  WorkerCounters& counters_;
  std::unique_ptr<StateAuditor> auditor_;
  StateHashExchange requests_;
  std::vector<ContentHash> class_hashes_;
};

}  // namespace annulus::statemachine
