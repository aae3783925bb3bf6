// Runs the stages of a whole cluster and its clients, on emulated cores or on real ones.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/stage.h"

namespace annulus::bench {

inline Nanos useful_time(const dataplane::Stage& stage) {
  const std::uint64_t cycles = stage.stage_counters()[dataplane::StageCounter::kUsefulCycles].get();
  return static_cast<Nanos>(static_cast<double>(cycles) / dataplane::TscClock::cycles_per_nano());
}

class CoreRunner {
 public:
  virtual ~CoreRunner() = default;

  /// Cores of one machine share memory. The stages outlive the runner, which keeps their
  /// StageCounter::kUsefulCycles. All cores are added before the first run_for().
  virtual void add_core(std::uint32_t machine, std::vector<dataplane::Stage*> stages) = 0;
  virtual void run_for(Nanos duration) = 0;
  virtual Nanos now() = 0;
  /// How long a core has worked. Cores are numbered as they were added.
  virtual Nanos busy_time(std::uint32_t core) const = 0;
};

}  // namespace annulus::bench
