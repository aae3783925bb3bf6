// The engine's side of storing the state. At a kCut delivery it begins to save the session
// directory, and publishes a descriptor at which each class is sealed without regard to the others.
// Only a service that is stored as a whole is copied in a pause. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "statemachine/execution/sequencer/sequencer.h"

namespace annulus::statemachine {

/// Summarizes a key class if it has changed, and begins its image if the cut has one. All of the
/// class's commands before the cut must be executed, and none after it. It ignores a whole service.
void seal_unit(ExecutionContext& context, Cut& cut, std::uint32_t unit);

class CheckpointCutter {
 public:
  /// `has_owners` is as in ExecutionMode. The other arguments outlive it.
  CheckpointCutter(ExecutionContext& context, Sequencer& sequencer, bool has_owners,
                   WorkerCounters& counters);

  /// Begins the first cut of a state as of `instance`, while the workers are idle.
  void restart(consensus::Instance instance, bool is_recorded);
  /// Ends the open cut at `instance`, or declines that if a load does not allow it. `waiting` is
  /// null unless a state is being loaded. Returns false if it has to be called again.
  bool cut_at(consensus::Instance instance, WaitingCommands* waiting);
  /// Hands over the cuts that all workers have passed. Returns true if it did anything.
  bool poll();

 private:
  struct Sealing {
    std::unique_ptr<Cut> cut;  // null if it was declined
    std::uint64_t end = 0;     // It is sealed when the ring is retired up to here.
  };

  void open(consensus::Instance after, bool is_recorded);
  bool complete_while_loading(WaitingCommands* waiting);
  void choose_images();
  void hand_over(std::unique_ptr<Cut> cut);
  bool copy_whole_services();
  bool copy_whole_service(std::uint32_t unit);

  ExecutionContext& context_;
  StorageLink& link_;
  Sequencer& sequencer_;
  const bool has_owners_;
  WorkerCounters& counters_;
  std::unique_ptr<Cut> open_;  // null until the first cut, if nothing is recorded
  std::deque<Sealing> sealing_;
  bool has_left_images_ = false;            // See Cut::is_follow_up.
  bool is_ending_ = false;                  // The images of open_ have been chosen.
  std::vector<std::uint32_t> whole_units_;  // all
  std::vector<std::uint32_t> to_copy_;      // those of this cut that are left
  bool is_copying_ = false;                 // the last of to_copy_
};

}  // namespace annulus::statemachine
