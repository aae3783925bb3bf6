// Runs the stages of a whole cluster and its clients, on emulated cores or on real ones.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/stage.h"

namespace annulus::bench {

class CoreRunner {
 public:
  virtual ~CoreRunner() = default;

  /// Cores of one machine share memory. The stages outlive the runner, which keeps their
  /// StageCounter::kUsefulCycles. All cores are added before the first run_for().
  virtual void add_core(std::uint32_t machine, std::vector<dataplane::Stage*> stages) = 0;
  virtual void run_for(Nanos duration) = 0;
  virtual Nanos now() = 0;
};

}  // namespace annulus::bench
