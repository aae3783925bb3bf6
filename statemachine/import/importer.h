// Completes a state whose key classes an earlier release saved as of different instances. It takes
// the place of the sequencer and the workers for the values of those instances, and the replica
// answers nothing meanwhile. recovery/import implements it.
#pragma once

#include "consensus/learner/delivery.h"
#include "statemachine/execution/sequencer/system_commands.h"

namespace annulus::statemachine {

/// All methods are called on the sequencer's core while the workers are idle.
class Importer {
 public:
  struct Job {
    SystemCommands& system;
    Router router;
    consensus::Instance activity;  // as in SessionDirectory
    WorkerCounters& counters;
  };

  virtual ~Importer() = default;

  /// The last instance that any part of the saved state contains.
  virtual consensus::Instance through() const = 0;
  /// Executes a decided value on the classes that do not contain it. Returns false, with nothing
  /// done, if it has to wait at a barrier.
  virtual bool replay(const consensus::Delivery& delivery, Job job) = 0;
  /// Called once, after the last replay(). It caches the answers of those writes in
  /// kSequencerClass, and lets the services rebuild what they keep beside their segments.
  virtual void finish() = 0;
};

}  // namespace annulus::statemachine
