// The turns of one worker of a simulated replica. After some of them the worker is busy for a
// while, so that the others run ahead of it or wait for it. The world polls this in place of the
// worker.
#pragma once

#include <cstdint>

#include "dataplane/stage.h"
#include "node/simulation/world/rng.h"
#include "node/simulation/world/world.h"

namespace annulus::sim {

class WorkerTurns final : public dataplane::Stage {
 public:
  /// The first worker is never busy, since the faults of the run stall it.
  WorkerTurns(World& world, dataplane::Stage& worker, bool is_first, Rng rng);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return worker_.name(); }

 private:
  World& world_;
  dataplane::Stage& worker_;
  const bool is_first_;
  Rng rng_;
  const Nanos busy_max_;
  Nanos busy_until_ = 0;
  Nanos pause_ = 0;  // after the last turn, in which the worker only waited
};

}  // namespace annulus::sim
