// The worker's part in letting go of partitions (division.h).
#include "statemachine/worker.h"

namespace annulus::statemachine {

/// False: it waits for the rest of the state, or for news of the members, and everybody behind it.
bool Worker::divide(const Command& command) {
  if (!whole() || !division_->knows_side(command)) return false;
  // Key classes that were copied before would not fit those that are copied after.
  give_up_copies();
  speculation_.forget();
  division_->divide(command, current_.instance);
  counters_[WorkerCounter::kDivisions].add();
  tell_partitions();
  return true;
}

/// The state was replaced.
void Worker::follow_partitions() {
  if (division_ == nullptr) return;
  division_->follow_state();
  tell_partitions();
}

void Worker::tell_partitions() {
  writer_.answer_for(pack_run(division_->held()));
  counters_[WorkerCounter::kPartitionsHeld].set(raw(division_->held()));
}

}  // namespace annulus::statemachine
