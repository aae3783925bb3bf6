// Completes a state whose key classes an earlier release saved as of different instances. The
// engine gives it the writes of those instances instead of publishing them to the workers, and
// answers nothing meanwhile. recovery/import implements it.
#pragma once

#include "consensus/types.h"
#include "statemachine/batch/router.h"

namespace annulus::statemachine {

/// All methods are called on the sequencer's core while the workers are idle.
class Importer {
 public:
  virtual ~Importer() = default;

  /// The last instance that any part of the saved state contains.
  virtual consensus::Instance through() const = 0;
  /// Executes a new write on the classes that do not contain it. Returns how many of its parts
  /// write.
  virtual std::uint32_t execute(consensus::Instance instance, const AtomicCommand& command,
                                Router& router) = 0;
  /// Called once, after the last execute(). It caches the answers of those writes in
  /// kSequencerClass, and lets the services rebuild what they keep beside their segments.
  virtual void finish() = 0;
};

}  // namespace annulus::statemachine
