// Compares the response times of a client's batches with and without speculation, within one run.
// Replicas always speculate the first window of instances in a cycle of their trial, and never the
// second (statemachine/execution/speculation/speculation_trial.h). These windows follow each other
// within milliseconds, so a machine whose speed drifts affects both alike.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "dataplane/clock.h"

namespace annulus::bench {

/// It is trivially copyable, because a child process returns it.
struct TrialCycles {
  /// The trimmed means of the response times of the batches in the two windows.
  struct Cycle {
    Nanos first = 0;
    Nanos second = 0;
    /// The mean of those of all windows. The later ones follow the trial, so users see this.
    Nanos whole = 0;
  };

  std::span<const Cycle> all() const { return std::span(cycles).first(count); }

  std::array<Cycle, 512> cycles{};  // Later ones are left out.
  std::uint32_t count = 0;
};

class SpeculationWindows {
 public:
  /// A command of the batch in `instance` has been answered. Batches must not overlap.
  void record(consensus::Instance instance, Nanos response_time);
  /// Returns the cycles in which the client had at least half of the instances of both windows.
  TrialCycles cycles() const;

 private:
  struct Batch {
    std::uint64_t instance = 0;
    Nanos response_time = 0;  // of its last command
  };

  std::vector<Batch> batches_;
};

}  // namespace annulus::bench
