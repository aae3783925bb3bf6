// Tells how long each worker has worked between two plans of the borders, as long as that matters.
// It reads the counters that the cores keep for their stages. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/stage.h"

namespace annulus::statemachine {

class WorkerTimes {
 public:
  /// Start-up only, in the order of the workers. The counters must outlive this object.
  void watch(const dataplane::Counters<dataplane::StageCounter>& counters);
  /// The first worker has worked while the others had to wait, which no borders would change.
  void discard_period() { is_discarded_ = true; }
  /// Ends a period, and returns the cycles of each worker in it. It returns none under a light
  /// load, where turns cost more than their commands, and balancing them would only add latency.
  std::span<const std::uint64_t> end_period(Nanos now);

 private:
  struct Watched {
    const dataplane::Counter* cycles;
    std::uint64_t before_period;
  };

  std::vector<Watched> workers_;
  std::vector<std::uint64_t> cycles_;
  Nanos began_at_ = 0;
  bool is_discarded_ = true;  // The first period has no beginning.
  bool is_loaded_ = false;
};

}  // namespace annulus::statemachine
